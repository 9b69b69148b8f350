package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestReplacingAHandWrittenRelay follows the proposal of init. The snapshot sends only the waiting rows, in order, and
// the relay warns of an update and of an invalid CloudEvents attribute.
func TestReplacingAHandWrittenRelay(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := bareOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t), testkit.Kafka(t).Addr())
	o.singleTopic("order")
	o.exec(`create table outbox_events (id bigserial primary key, entity_type text not null default 'order', entity_id text not null default 'a',
		body jsonb, meta jsonb, status text, created_at timestamptz default now())`)
	o.exec(`insert into outbox_events (id, body, status) select n, jsonb_build_object('n', n), s
		from unnest('{SENT,NEW,CANCELLED,NULL,FAILED}'::text[]) with ordinality u (s, n) order by n desc`)
	o.exec(`select setval('outbox_events_id_seq', 5)`)
	proposal, _, _ := o.run("init")
	file := filepath.Join(t.TempDir(), "walpost.yaml")
	must.OK(t, os.WriteFile(file, []byte(proposal), 0o600))
	conn := testkit.Connect(t, o.dsn)
	testkit.Await(t, "the end of older transactions", func() (ended bool) {
		const sql = "select bool_and(age(xmin) > age(pg_snapshot_xmin(pg_current_snapshot())::xid)) from outbox_events"
		must.OK(t, conn.QueryRow(t.Context(), sql).Scan(&ended))
		return ended
	})
	o.must("init", "--config", file)
	o.exec(`insert into outbox_events (body, status) values ('{"n": 6}', 'SENT'), ('{"n": 7}', 'NEW')`)

	r := o.start("--config", file, "--snapshot", "initial", "--cloudevents", "--poll-interval", "1s")
	r.awaitReady()
	o.wantRecords("order", "a 2", "a 4", "a 5", "a 6", "a 7")
	testkit.Exec(t, o.dsn, `insert into outbox_events (body, meta, status) values ('{"n": 8}', '{"ce_a_b": 1}', 'SENT'), ('{"n": 9}', '{"ce_a_b": 1}', 'NEW');
		update outbox_events set body = '{"n": 10}' where id = 9`)
	o.wantRecords("order", "a 2", "a 4", "a 5", "a 6", "a 7", "a 8", "a 9")
	r.awaitSaid("show updates")
	o.must("status", "--config", file, "--admin-listen", r.Admin())
	if v := o.verify(3, "--config", file); len(v.Counts) != 1 || v.Counts["changed"] != 1 {
		t.Errorf("verify must report the updated row, and no excluded one: %+v", v)
	}
	r.stop()
	if n := strings.Count(r.logText(), "ce_a_b"); n != 1 {
		t.Errorf("%d warnings of the invalid attribute, want 1", n)
	}
}
