package recipes

import (
	"regexp"
	"testing"

	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestPgUpgrade upgrades from 16, which loses the slot, and then from 17, which keeps it.
func TestPgUpgrade(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, availabilityPage, "PostgreSQL upgrades")
	s := newShop(t, options{postgres: pgserver.Options{Major: 16, Settings: map[string]string{"autovacuum": "off"}}})
	s.drainAndStop(page.Step(1))
	s.runPgUpgrade(17)
	s.psql(adminRole, `alter role shop_owner replication`)
	s.sh(ownerRole, page.Row("from 16").Inline("walpost init"))
	s.open()
	s.awaitStatus(0)

	s.drainAndStop(page.Step(1))
	s.psql(ownerRole, `analyze orders`) // pg_upgrade refuses a slot that has not read such a transaction
	s.sh(relayRole, page.Step(1).Inline("walpost drain"))
	s.runPgUpgrade(18)
	s.open()
	s.finish(outcome{})
}

func TestPgUpgradeAfterSnapshot(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, availabilityPage, "PostgreSQL upgrades")
	s := newShop(t, options{postgres: pgserver.Options{Major: 16}, env: map[string]string{"WALPOST_SNAPSHOT": "initial"}})
	s.drainAndStop(page.Step(1))
	s.runPgUpgrade(18)
	s.sh(relayRole, page.Row("from 16").Inline("walpost recover"))
	s.resumeAfterUpgrade()
}

// TestUpgradeByDump upgrades twice. Before the second dump the outbox is emptied, so the gap stays open.
func TestUpgradeByDump(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, availabilityPage, "PostgreSQL upgrades")
	s := newShop(t, options{})
	s.drainAndStop(page.Step(1))
	s.dumpToNewServer("")
	s.sh(relayRole, page.Row("Dump").Inline("walpost recover"))
	s.resumeAfterUpgrade()

	s.drainAndStop(page.Step(1))
	s.psql(ownerRole, `delete from outbox_events`)
	delete(s.env, "WALPOST_RETENTION_ONLY_WALPOST_DELETES")
	s.dumpToNewServer("")
	s.shExit(3, relayRole, page.Row("Dump").Inline("walpost recover"))
	s.startRelay()
	s.app.start()
	s.awaitFlow()
	s.shExit(3, relayRole, "walpost status")
	s.sh(relayRole, page.Step(4).Inline("walpost recover"))
	s.finish(outcome{})
}

func TestUpgradeByLogicalReplication(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, availabilityPage, "PostgreSQL upgrades")
	s := newShop(t, options{})
	green := *s
	green.dumpToNewServer("--schema-only")
	s.psql(adminRole, `create publication upgrade for all tables`)
	green.psql(adminRole, `create subscription upgrade connection '`+s.dsn(adminRole)+`' publication upgrade`)
	green.awaitTrue(adminRole, `select bool_and(srsubstate = 'r') from pg_subscription_rel`)
	s.awaitFlow()

	s.drainAndStop(page.Step(1))
	s.switchOverTo(&green)
	s.sh(relayRole, page.Row("Logical").Inline("walpost recover"))
	s.resumeAfterUpgrade()
}

// switchOverTo lets the subscription "upgrade" catch up, drops it, sets the sequences, and directs later commands to
// the subscriber. The writers must be stopped.
func (s *shop) switchOverTo(green *shop) {
	s.t.Helper()
	end := s.psql(adminRole, `select pg_current_wal_lsn()`)
	green.awaitTrue(adminRole, `select exists (select from pg_stat_subscription where latest_end_lsn >= $1::pg_lsn)`, end)
	green.psql(adminRole, `drop subscription upgrade`)
	green.psql(adminRole, s.psql(adminRole, `
		select format('select setval(''%I.%I'', %s);', schemaname, sequencename, last_value)
		from pg_sequences where last_value is not null`))
	s.server = green.server
}

// resumeAfterUpgrade starts the relay and the writers, and checks that the guard has moved too.
func (s *shop) resumeAfterUpgrade() {
	s.t.Helper()
	s.startRelay()
	s.app.start()
	s.awaitFlow()
	s.wantRefused(missingEvent, writerRole, `update orders set total = 0 where id = '1'`)
	s.finish(outcome{})
}

// TestLostSchema loses the schema and the slot while events are unpublished, as a dump of the other schemas does.
func TestLostSchema(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, rareIncidents, "If the schema walpost is lost")
	s := newShop(t, options{})
	s.stopRelay()
	s.app.awaitWrites()
	s.app.stop()
	s.psql(adminRole, `
		drop schema walpost cascade;
		drop publication walpost;
		select pg_drop_replication_slot('walpost');
		alter role shop_owner replication`)

	s.sh(ownerRole, page.Step(1).Inline("walpost init"))
	report := s.shExit(3, relayRole, page.Step(2).Inline("walpost verify")+" 2>&1").Stdout
	s.sh(relayRole, regexp.MustCompile(`walpost replay [^"\n]*`).FindString(report))
	s.startRelayWith(relayRole, page.Step(3).Inline("walpost run"))
	s.app.start()
	s.sh(ownerRole, manual.Read(t, rareIncidents, "When walpost's tables were dropped").Step(3).Block("psql"))
	s.finish(outcome{})
	s.wantRefused(missingEvent, writerRole, `update orders set total = 0 where id = '1'`)
	s.wantRefused("23001", ownerRole, `update outbox_events set payload = '{}'`)
	s.wantRefused("23001", ownerRole, `truncate outbox_events`)
}
