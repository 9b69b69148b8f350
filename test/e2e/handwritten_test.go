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
		body jsonb, meta jsonb, status text)`)
	o.exec(`insert into outbox_events (id, body, status) select n, jsonb_build_object('n', n), s
		from unnest('{SENT,NEW,CANCELLED,NULL,FAILED}'::text[]) with ordinality u (s, n) order by n desc`)
	o.exec(`select setval('outbox_events_id_seq', 5)`)
	proposal, _, _ := o.run("init")
	file := filepath.Join(t.TempDir(), "walpost.yaml")
	must.OK(t, os.WriteFile(file, []byte(proposal), 0o600))
	o.must("init", "--config", file)

	r := o.start("--config", file, "--snapshot", "initial", "--cloudevents", "--poll-interval", "1s")
	r.awaitReady()
	o.wantRecords("order", "a 2", "a 4", "a 5")
	testkit.Exec(t, o.dsn, `insert into outbox_events (body, meta, status) values ('{"n": 6}', '{"ce_a_b": 1}', 'SENT'), ('{"n": 7}', '{"ce_a_b": 1}', 'NEW');
		update outbox_events set body = '{"n": 8}' where id = 7`)
	o.wantRecords("order", "a 2", "a 4", "a 5", "a 6", "a 7")
	r.awaitSaid("show updates")
	o.must("status", "--config", file, "--admin-listen", r.Admin())
	r.stop()
	if n := strings.Count(r.logText(), "ce_a_b"); n != 1 {
		t.Errorf("%d warnings of the invalid attribute, want 1", n)
	}
}
