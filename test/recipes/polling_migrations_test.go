package recipes

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/tier"
)

const pollingMigrationsHeading = "Setting up polling with a migration tool"

func TestPollingMigration(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, pollingPage, pollingMigrationsHeading)
	s := newShopWithOwnOutbox(t, options{polling: true}, "")
	s.app.start()
	s.app.awaitWrites()
	s.psql(ownerRole, page.Block("add column tx"))
	s.runPollingScript(page)
	s.finish(outcome{})
}

// awaitRelayLockSQL returns once a query of the relay waits for a lock.
const awaitRelayLockSQL = `do $$ begin
  while not exists (select from pg_locks join pg_stat_activity using (pid) where not granted and usename = 'walpost_relay') loop
    perform pg_sleep(0.01), pg_stat_clear_snapshot();
  end loop;
end $$;`

// TestPartitionedPollingMigration also reattaches a partition that was detached with an unpublished row.
func TestPartitionedPollingMigration(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, pollingPage, pollingMigrationsHeading)
	steps := manual.Read(t, pollingPage, "A partitioned table")
	s := newShopWithOwnOutbox(t, options{polling: true}, `partition by list (aggregate_id);
		create table outbox_early partition of outbox_events for values in ('early');
		create table outbox_rest partition of outbox_events default`)
	s.app.start()
	s.app.awaitWrites()
	statements := strings.SplitAfter(page.Block("add column tx"), ";")
	s.psql(ownerRole, strings.Join(statements[:3], ""))
	for _, partition := range []string{"outbox_early", "outbox_rest"} {
		s.psql(ownerRole, manual.Fill(t, steps.Step(2).Block("create index"), "PARTITION", partition))
	}
	s.psqlWithoutBuilding(steps.Step(3).Block("create index"))
	s.runPollingScript(page)
	s.awaitStatus(0)

	s.stopRelay()
	detached := s.app.write("early", `{}`)
	s.psql(ownerRole, `alter table outbox_events detach partition outbox_early`)
	s.startRelay()
	s.awaitRecordOf(s.topic, s.app.write("1", `{}`))
	repair := manual.Read(t, pollingPage, "A partition that was detached too early").Block("attach partition")
	s.psql(ownerRole, manual.Fill(t, repair, "PARTITION", "outbox_early", "BOUNDS", "in ('early')", "TIME", "yesterday", "commit;", awaitRelayLockSQL+"commit;"))
	s.awaitRecordOf(s.topic, detached)
	s.finish(outcome{})
}

// runPollingScript runs the printed script on a prepared table, and publishes that table's rows.
func (s *shop) runPollingScript(page manual.Section) {
	s.t.Helper()
	s.psqlWithoutBuilding(s.sh(ownerRole, page.Inline("--source poll --print")+" --grant-relay walpost_relay"))
	s.startRelayWith(relayRole, "walpost run --snapshot initial")
	s.consumer.start()
	s.awaitFlow()
}

// psqlWithoutBuilding runs SQL as the owner, and checks that it neither builds an index on the outbox nor rewrites it.
func (s *shop) psqlWithoutBuilding(sql string) {
	s.t.Helper()
	const filesSQL = `
		select relname, relfilenode from pg_class
		where relnamespace = 'public'::regnamespace and relkind in ('r', 'i') order by relname`
	before := s.psql(ownerRole, filesSQL)
	s.psql(ownerRole, sql)
	after := s.psql(ownerRole, filesSQL)
	if after != before {
		s.t.Errorf("the files have changed from\n%s\nto\n%s", before, after)
	}
}
