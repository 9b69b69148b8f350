package recipes

import (
	"testing"

	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestUpgradingTheRelay upgrades tables that lack a column and an index, during a maintenance window.
// Package test/upgrade runs the baseline's binary.
func TestUpgradingTheRelay(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newShop(t, options{})
	window := manual.Read(t, "monitoring.md", "Planned work")
	s.sh(relayRole, window.Line("maintenance start"))
	s.stopRelay()
	s.sh(relayRole, "walpost status")
	s.sh(relayRole, window.Line("maintenance stop"))
	s.shExit(3, relayRole, "walpost status")

	s.psql(ownerRole, `
		alter table walpost.checkpoint drop column last_transactions, drop column last_rows, add column recent text[] not null default '{}';
comment on table walpost.checkpoint is 'walpost schema version 4';
		drop index outbox_events_versions`)

	page := manual.Read(t, "upgrading.md", "The relay")
	s.shExit(3, relayRole, page.Inline("walpost check"))
	s.sh(relayRole, page.Inline("config print"))
	s.sh(ownerRole, page.Inline("walpost init"))
	s.psql(relayRole, `select last_rows from walpost.checkpoint`)
	s.startRelay()
	s.awaitFlow()

	s.psql(ownerRole, manual.Read(t, "reference/earlier-builds.md", "Adding the index on versions").Block("create unique index"))
	s.wantRefused("23505", writerRole, `
		insert into outbox_events (event_id, aggregate_type, aggregate_id, aggregate_version, event_type, payload, occurred_at)
		values (gen_random_uuid(), 'order', '1', 1, 'OrderChanged', '{}', now())`)
	s.finish(outcome{})

	t.Log("the one command of kubernetes.md that needs no cluster")
	s.stopRelay()
	drop := manual.Read(t, "kubernetes.md", "Uninstall").Block("slot drop")
	clear(s.env)
	s.sh(relayRole, manual.Fill(t, drop, "DSN", `"$WALPOST_DSN"`, "shop", "walpost"))
	s.awaitTrue(adminRole, `select not exists (select from pg_replication_slots)`)
}
