package recipes

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestAttachingOnPostgres14 attaches tables that have had rows: first by the safe procedure, and then carelessly,
// which omits an event and needs the repair.
func TestAttachingOnPostgres14(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newEmptyShop(t, options{postgres: pgserver.Options{Major: 14}})
	page := manual.Read(t, "reference/limits.md", "Attached partitions on PostgreSQL 14")
	s.psql(ownerRole, `
		create table outbox_events (
		  seq bigserial, event_id uuid not null, aggregate_type text not null, aggregate_id text not null,
		  aggregate_version bigint, event_type text not null, payload jsonb not null,
		  occurred_at timestamptz not null, created_at timestamptz not null default now(),
		  primary key (event_id, aggregate_id)) partition by list (aggregate_id);
		create table usual partition of outbox_events for values in ('1', '2', '3', '4');
		grant usage on outbox_events_seq_seq to shop_app`)
	s.install()
	s.createOrders()
	testkit.CreateTopic(t, s.kafka.Addr(), s.topic, topicPartitions)
	s.open()
	attach := func(order string) {
		s.psql(ownerRole, fmt.Sprintf(`
			create table %[1]s (like outbox_events);
			insert into %[1]s select * from usual limit 1;
			delete from %[1]s;
			grant select, delete on %[1]s to walpost_relay;
			alter table outbox_events attach partition %[1]s for values in ('%[1]s')`, order))
	}

	s.app.stop()
	attach("careful")
	s.sh(relayRole, page.Inline("walpost drain"))
	s.stopRelay()
	s.startRelay()
	s.app.start()
	s.app.write("careful", `{}`)
	s.awaitFlow()

	attach("careless")
	s.app.write("careless", `{}`)
	s.app.awaitWrites()
	s.sh(relayRole, "walpost drain")
	s.stopRelay()
	s.startRelay()
	s.awaitReady()
	var report struct{ Replay string }
	result := s.shExit(3, relayRole, page.Inline("walpost verify")+" -o json")
	must.OK(t, json.Unmarshal([]byte(result.Stdout), &report))
	s.sh(relayRole, report.Replay)
	s.app.write("careless", `{}`)
	s.finish(outcome{})
}
