package recipes

import (
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// newMessageShop returns a shop that writes logical messages, on a major version of PostgreSQL or the default one for 0.
func newMessageShop(t *testing.T, major int) *shop {
	t.Helper()
	s := newEmptyShop(t, options{postgres: pgserver.Options{Major: major}, env: map[string]string{
		"WALPOST_SOURCE":                         "message",
		"WALPOST_RETENTION_PUBLISHED":            "",
		"WALPOST_RETENTION_ONLY_WALPOST_DELETES": "",
	}})
	s.installWithoutTable()
	s.psql(ownerRole, `
		create table orders (id text primary key, status text, total bigint, version bigint);
		grant select, insert, update on orders to shop_app`)
	s.app.insertSQL = `
		select pg_logical_emit_message(true, 'outbox', jsonb_build_object(
		  'event_id', $1::uuid, 'aggregate_type', 'order', 'aggregate_id', $2::text, 'aggregate_version', $3::bigint,
		  'event_type', 'OrderChanged', 'payload', $4::jsonb, 'occurred_at', now())::text)`
	testkit.CreateTopic(t, s.kafka.Addr(), s.topic, topicPartitions)
	s.open()
	return s
}

func TestLostSlotWithMessages(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, "reference/event-formats.md", "Logical messages")
	s := newMessageShop(t, 0)
	s.stopWithBacklog()
	s.app.stop()
	s.sh(relayRole, "walpost drain")
	lost := s.app.write("lost", `{}`)
	s.awaitTrue(adminRole, `select not bool_or(active) from pg_replication_slots`)
	s.psql(relayRole, manual.Read(t, "quickstart.md", "Next steps").Inline("pg_drop_replication_slot"))

	s.shExit(3, relayRole, page.Inline("--offline"))
	s.startRelay()
	s.app.start()
	testkit.ExecOn(t, testkit.Connect(t, s.dsn(writerRole)), s.app.insertSQL, lost, "lost", 1, `{}`)
	s.sh(relayRole, page.Inline("--give-up"))
	s.finish(outcome{})
}
