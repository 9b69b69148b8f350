package e2e

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestCleanupCondition: on a table with a framework's state, a relay without a condition publishes, deletes nothing
// and reports why. With one, it deletes only the finished rows.
func TestCleanupCondition(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := bareOutbox(t, testkit.Postgres(t, 0).NewDB(t), testkit.Kafka(t).Addr())
	o.exec(`create table outbox_events (id uuid primary key default gen_random_uuid(), aggregatetype text default 'order', aggregateid text default '1',
		type text, payload jsonb default '{}', created_at timestamptz default now(), state text)`)
	o.createTopic("order")
	connector, worker := o.connectorFiles(map[string]string{"publication.autocreate.mode": "filtered"})
	if _, stderr, code := o.runPlain("init", "--debezium", connector, "--worker", worker); code != 0 {
		t.Fatalf("init: exit %d\n%s", code, stderr)
	}
	retention := []string{"--poll-interval", "1s", "--retention-published", "24h", "--retention-interval", "1s"}

	r := o.runDebezium(connector, worker, retention...)
	r.await("the slot", func(s admin.Status) bool { return s.Slot.Streaming })
	r.awaitSaid("another tool seems to track its work in state")
	o.exec(`insert into outbox_events (created_at, state) select now() - interval '2 days', unnest($1::text[] || null::text)`, []string{`it's \done`, "open"})
	r.awaitPublished(3)
	if stdout, _, _ := o.runPlain("status", "--debezium", connector, "--worker", worker, "--admin-listen", r.Admin()); !strings.Contains(stdout, "retention.condition") {
		t.Errorf("status does not name the setting:\n%s", stdout)
	}
	r.stop()

	r = o.runDebezium(connector, worker, append(retention, "--retention-condition", `state = 'it''s \done'`)...)
	testkit.Await(t, "the relay to delete a row", func() bool {
		o.exec(`insert into outbox_events default values`) // the newest published row always stays
		return query[bool](o, `select not exists (select from outbox_events where state like 'it%')`)
	})
	r.stop()
	if n := query[int](o, `select count(*)::int from outbox_events where created_at < now() - interval '1 day'`); n != 2 {
		t.Errorf("%d unfinished rows are left, want 2", n)
	}
}
