package recipes

import (
	"syscall"
	"testing"

	"github.com/jackc/pgerrcode"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

const rareIncidents = "troubleshooting.md"

// advancePosition matches the position in a printed "slot advance" command.
const advancePosition = `--to ([0-9A-F]+/[0-9A-F]+)`

func TestSkipUnsendableRow(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, rareIncidents, "PostgreSQL cannot send a row")
	s := newEmptyShop(t, options{})
	s.psql(adminRole, `create database windows owner shop_owner encoding 'WIN1252' locale 'C' template template0`)
	s.database = "windows"
	s.install()
	s.createOrders()
	testkit.CreateTopic(t, s.kafka.Addr(), s.topic, topicPartitions)
	s.psql(ownerRole, `alter table outbox_events drop constraint walpost_utf8`)
	s.open()
	s.psql(writerRole, `
		insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		values (gen_random_uuid(), 'order', 'unsendable', 'Noted', to_jsonb(chr(129)), now()),
		       (gen_random_uuid(), 'order', 'beside', 'Noted', '{}', now())`)
	s.awaitFinding("unsendable_row")

	position := s.printed(s.statusText(), advancePosition)
	s.relay.End(syscall.SIGTERM)
	s.sh(relayRole, manual.Fill(t, page.Step(2).Inline("slot advance"), "LSN", position))
	s.shExit(3, relayRole, page.Step(3).Inline("recover"))
	s.startRelay()
	s.awaitStatus(3, "quarantined")
	s.writeFile("event.json", `{}`)
	s.sh(relayRole, "walpost quarantine replace 1 --payload event.json --reason unsendable")
	s.awaitTrue(consumerRole, `select count(*) = 2 from effects where order_id in ('unsendable', 'beside')`)
	s.finish(outcome{})
}

// dropAndRecreateOwnTables drops the schema walpost while events are quarantined, and takes steps 1 to 3.
func dropAndRecreateOwnTables(s *shop) manual.Section {
	s.t.Helper()
	page := manual.Read(s.t, rareIncidents, "When walpost's tables were dropped")
	s.writeOversized("large")
	s.sh(relayRole, "walpost drain")
	s.psql(ownerRole, `drop schema walpost cascade`)
	s.allowOversized()

	s.relay.End(syscall.SIGTERM)
	s.sh(ownerRole, page.Step(2).Inline("walpost init"))
	s.sh(ownerRole, page.Step(3).Block("append_only"))
	s.wantRefused(pgerrcode.RestrictViolation, ownerRole, `update outbox_events set payload = '1'`)
	s.wantRefused(pgerrcode.RestrictViolation, ownerRole, `truncate outbox_events`)
	return page
}

// verifyAndGiveUp closes a gap whose events are all in Kafka. Until then, the gap itself makes verify exit with 3.
func verifyAndGiveUp(s *shop, step manual.Section) {
	s.t.Helper()
	s.shExit(3, relayRole, step.Inline("verify"))
	s.sh(relayRole, step.Inline("--give-up"))
	s.sh(relayRole, step.Inline("verify"))
}

func TestRecreateOwnTables(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newShop(t, options{})
	page := dropAndRecreateOwnTables(s)
	s.shExit(3, relayRole, page.Step(5).Inline("recover"))
	s.startRelay()
	s.awaitFlow()
	verifyAndGiveUp(s, page.Step(7))
	s.finish(outcome{})
}

func TestRecreateOwnTablesWithPolling(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newShop(t, options{polling: true})
	page := dropAndRecreateOwnTables(s)
	s.startRelay()
	s.awaitEffectOf(s.app.write("new", `{}`))
	s.sh(relayRole, manual.Fill(t, page.Inline("walpost replay"), "TIME", "1h"))
	verifyAndGiveUp(s, page.Step(7))
	s.finish(outcome{repeats: true})
}

func TestRecreateOwnTablesWithMarks(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, rareIncidents, "When walpost's tables were dropped")
	const allMarkedSQL = `select bool_and(published_at is not null) from outbox_events where aggregate_id = 'large'`
	s := newMarkingShop(t)
	before := s.psql(ownerRole, `select now()`)
	s.writeOversized("large")
	s.awaitTrue(ownerRole, allMarkedSQL)
	s.psql(ownerRole, `drop schema walpost cascade`)
	s.allowOversized()

	s.relay.End(syscall.SIGTERM)
	s.sh(ownerRole, page.Step(2).Inline("walpost init"))
	s.startRelay()
	s.awaitEffectOf(s.app.write("new", `{}`))
	clearMarks := manual.Read(t, pollingPage, "A table that may not be altered").Inline("update outbox")
	s.psql(ownerRole, manual.Fill(t, clearMarks, "outbox", "outbox_events", "TIME", before))
	s.awaitTrue(ownerRole, allMarkedSQL)
	s.sh(relayRole, page.Step(7).Inline("--give-up"))
	s.finish(outcome{repeats: true})
}

// TestRebuildCounters has aggregates whose versions only the consumer, only the outbox, or only Kafka knows.
func TestRebuildCounters(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, rareIncidents, "The counters of NextVersions")
	s := newShop(t, options{})
	s.finish(outcome{})
	s.stopRelay()
	s.psql(ownerRole, `delete from outbox_events where aggregate_id = '1'`)
	s.app.write("2", `{}`)
	s.app.write("unpublished", `{}`)

	s.psql(ownerRole, page.Step(1).Block("create table"))
	s.env["CONSUMER_DSN"] = s.consumer.dsn
	s.sh(ownerRole, page.Step(2).Block("psql"))
	s.psql(ownerRole, page.Step(3).Block("insert"))
	raise := manual.Read(t, availabilityPage, "Events that only Kafka has").Block("aggregate_versions")
	s.psql(ownerRole, manual.Fill(t, raise, "TYPE", "order", "KEY", "lost", "NEXT_VERSION", "8"))

	got := s.psql(ownerRole, `select aggregate_id, version from walpost.aggregate_versions order by 1`)
	want := s.psql(ownerRole, `select id, version from orders union select 'lost', 7 order by 1`)
	if got != want {
		t.Errorf("the counters are\n%s\nwant\n%s", got, want)
	}
}

// TestSkipMessagesWithoutPublication needs a server before PostgreSQL 17, which cannot decode such messages.
func TestSkipMessagesWithoutPublication(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, rareIncidents, "Messages were written without a publication")
	s := newMessageShop(t, 14)

	s.app.stop()
	s.psql(ownerRole, `drop publication walpost`)
	lost := s.app.write("lost", `{}`)
	s.awaitFinding("publication")
	position := s.printed(s.sh(ownerRole, page.Inline("walpost init")+" 2>&1"), advancePosition)
	s.app.start()
	s.app.awaitWrites()

	s.relay.End(syscall.SIGTERM)
	s.sh(relayRole, manual.Fill(t, page.Step(2).Inline("slot advance"), "LSN", position))
	s.startRelay()
	s.awaitStatus(3, "gap")
	testkit.ExecOn(t, testkit.Connect(t, s.dsn(writerRole)), s.app.insertSQL, lost, "lost", 1, `{}`)
	s.sh(relayRole, page.Step(4).Inline("--give-up"))
	s.finish(outcome{})
}

func TestDiscardAgainAfterRestore(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, rareIncidents, "A restore lost a quarantine decision")
	s := newShop(t, options{unversioned: true})
	discarded, number := s.writeOversized("large")
	s.app.forget(discarded)
	s.app.stop() // the restore is to lose only the decision
	s.sh(relayRole, "walpost drain")
	backup, err := s.server.Snapshot(t.Context())
	must.OK(t, err)
	s.sh(relayRole, "walpost quarantine discard --reason unwanted "+number)
	s.awaitEffects()
	s.stopRelay()
	must.OK(t, s.server.Restore(t.Context(), backup, pgserver.Restoration{}))
	s.app.start()
	s.startRelay()
	s.awaitTrue(relayRole, `select exists (select from walpost.quarantine where reason = 'newer_in_kafka')`)

	s.sh(relayRole, page.Inline("quarantine list"))
	s.sh(relayRole, manual.Fill(t, page.Inline("quarantine discard"), "ID", number))
	s.finish(outcome{repeats: true})
}
