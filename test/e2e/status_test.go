package e2e

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestStatusFromElsewhere: what the relay has noted in the database tells that events wait, where it cannot be asked.
func TestStatusFromElsewhere(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	o.createTopic("order")
	r := o.start()
	o.insertMany("order", 1, 1, 1)
	r.awaitPublished(1)
	r.stop()
	o.awaitSlotFree()
	release := o.holdSlotAs("walpost/" + o.slot + "/other")
	for saved, want := range map[string]int{"now()": 3, "now() - interval '1 hour'": 0} {
		o.exec(`update walpost.checkpoint set updated_at = now() - interval '1 hour', saved_at = `+saved+` where slot = $1`, o.slot)
		_, stderr, code := o.runJSON("status")
		if code != want || (want == 3) != strings.Contains(stderr, "/other from 127.0.0.1") {
			t.Errorf("saved %s: exit %d\n%s", saved, code, stderr)
		}
	}
	release()
	o.awaitSlotFree()
	o.holdSlot()
	if _, stderr, code := o.run("status"); code != 3 || !strings.Contains(stderr, "Debezium Streaming") {
		t.Errorf("another program has the slot: exit %d\n%s", code, stderr)
	}
}

// TestPollStatus: announced work explains a delay of a relay that polls, too, and that relay tells while PostgreSQL is away. Events in quarantine
// of a slot that is gone are named.
func TestPollStatus(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := newPolledOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t))
	if _, _, code := o.run("status"); code != 3 {
		t.Errorf("without a relay: exit %d", code)
	}
	o.exec(`insert into walpost.checkpoint (slot, lsn, system_identifier, timeline, kafka_cluster, tables) values ('dropped', '0/9', '', 1, '', array['1 public.outbox_events'])`)
	o.exec(`insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, is_row, headers, record_time)
		values ('dropped', 'refused', '0/8', 1, gen_random_uuid(), '', null, 'a', '', 't', 0, false, '[]', now())`)
	if _, stderr, _ := o.run("status"); !strings.Contains(stderr, `in the quarantine of slot "dropped"`) {
		t.Errorf("nothing tells of events that no relay publishes:\n%s", stderr)
	}
	o.exec("update walpost.quarantine set state = 'discarded', resolved_by = 'test'")
	o.must("maintenance", "start", "--for", "30m", "--reason", "broker upgrade")
	if out, stderr, code := o.run("status"); code != 0 || !strings.Contains(out, "broker upgrade") || !strings.Contains(stderr, "expected during maintenance: no relay") {
		t.Errorf("in maintenance: exit %d\n%s%s", code, out, stderr)
	}
	away, line := o.viaProxy()
	r := away.start()
	r.awaitReady()
	r.await("maintenance", func(s admin.Status) bool { return s.Maintenance != nil })
	line.Refuse()
	line.Cut()
	r.await("the outage", func(s admin.Status) bool { return s.Reason != nil && *s.Reason == "postgres_unreachable" })
	out, stderr, code := away.run("status", "--admin-listen", r.Admin())
	if code != 0 || !strings.Contains(out, "PostgreSQL is unreachable") || !strings.Contains(out, "broker upgrade") || !strings.Contains(stderr, "expected during maintenance") {
		t.Errorf("without PostgreSQL: exit %d\n%s%s", code, out, stderr)
	}
}
