package e2e

import (
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/relay/health"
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

// TestOtherSenderIsANote marks the rows of a partitioned table beside the relay. The note also reaches a status
// elsewhere, and changes neither the exit code nor readiness.
func TestOtherSenderIsANote(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := bareOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t), testkit.Kafka(t).Addr())
	o.singleTopic("order")
	o.exec(`create table outbox_events (event_id uuid primary key default gen_random_uuid(), aggregate_type text not null default 'order',
		  aggregate_id text not null default 'a', event_type text not null default 'Placed', payload text not null default '{}', sent bool)
		  partition by hash (event_id);
		create table part partition of outbox_events for values with (modulus 1, remainder 0)`)
	file := filepath.Join(t.TempDir(), "walpost.yaml")
	must.OK(t, os.WriteFile(file, []byte("postgres.tables: [{name: outbox_events, snapshot_condition: sent is null}]"), 0o600))
	o.must("init", "--config", file)
	r := o.start("--config", file, "--poll-interval", "1s")
	r.awaitReady()

	s := r.await("the note", func(s admin.Status) bool {
		testkit.Exec(t, o.dsn, `insert into outbox_events default values; update outbox_events set sent = true where sent is null`)
		return slices.Contains(s.Codes(), health.OtherSender)
	})
	for _, f := range s.Findings {
		if f.Code == health.OtherSender && f.Alert != health.NoAlert {
			t.Errorf("the note has the alert %s", f.Alert)
		}
	}
	if code, body := r.code("/readyz"); code != http.StatusOK {
		t.Errorf("/readyz: %d %s", code, body)
	}
	for _, listen := range []string{r.Admin(), "off"} {
		testkit.Await(t, "the note in status with admin.listen "+listen, func() bool {
			stdout, stderr, code := o.run("status", "--config", file, "--admin-listen", listen, "-o", "json")
			if code != 0 {
				t.Fatalf("status exits with %d: %s", code, stderr)
			}
			return strings.Contains(stdout, `"other_sender"`)
		})
	}
}
