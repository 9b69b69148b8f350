package e2e

import (
	"encoding/base64"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

var byReference = []string{"--quarantine-by-reference", "--quarantine-topic-missing-after", "1s"}

func (o *outbox) wantCopies(n int) {
	o.t.Helper()
	if copies := query[int](o, `select count(value)::int from walpost.quarantine`); copies != n {
		o.t.Errorf("the quarantine has %d payloads, want %d", copies, n)
	}
}

// wantEachOnce waits for the events of insertMany. verify compares their bytes.
func (o *outbox) wantEachOnce(aggregateType string, events int) {
	o.t.Helper()
	testkit.Await(o.t, "an empty quarantine", func() bool { return o.quarantined("topic")+o.quarantined("refused")+o.quarantined("behind") == 0 })
	o.awaitConfirmed()
	if repeats := checkNumbers(o.t, o.read(aggregateType), events); repeats > 0 {
		o.t.Errorf("%d repeats", repeats)
	}
	o.must("verify", "--settle", "0s")
}

// TestI8KeptByReference: the payloads stay in the outbox. Commands read them there, and so does a relay without the option.
func TestI8KeptByReference(t *testing.T) {
	t.Parallel()
	for name, outbox := range map[string]func(*testing.T) *outbox{
		"slot": func(t *testing.T) *outbox { return newOutbox(t, 0) },
		"poll": func(t *testing.T) *outbox { return newPolledOutbox(t, testkit.Postgres(t, 0).NewDB(t)) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := outbox(t)
			r := o.startWithMissingTopic(30, byReference...)
			o.wantCopies(0)
			first := query[string](o, `select payload::text from outbox_events where aggregate_type = 'late' order by seq limit 1`)
			if got := o.must("quarantine", "show", "1", "--payload"); got != first {
				t.Errorf("show: %q, want %q", got, first)
			}
			if got := o.must("quarantine", "export"); !strings.Contains(got, base64.StdEncoding.EncodeToString([]byte(first))) {
				t.Errorf("export lacks the first payload:\n%s", got)
			}
			r.kill()
			o.start()
			o.insertMany("late", 31, 10, 5)
			o.awaitQuarantined("topic", 40)
			o.wantCopies(10)
			o.createTopic("late")
			o.wantEachOnce("late", 40)
		})
	}
}

// TestReferenceToAnotherTopic: a moved event is kept as it was published. So is one whose row the application has deleted at once.
func TestReferenceToAnotherTopic(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, 0)
	o.startWithMissingTopic(10, byReference...)
	o.must("quarantine", "replace", "--in-topic", o.topic("late"), "--to-topic", o.createTopic("right"), "--reason", "misspelt")
	o.wantEachOnce("right", 10)
	o.wantCopies(10)

	o.exec("begin")
	o.insertMany("deleted", 1, 3, 1)
	o.exec("delete from outbox_events where aggregate_type = 'deleted'; commit")
	o.awaitQuarantined("topic", 3)
	o.wantCopies(13)
}

// TestI3ReferenceWithoutARow: an event whose row was deleted or changed is not sent. Only its aggregate waits, until an operator mends that.
func TestI3ReferenceWithoutARow(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, 0)
	r := o.startWithMissingTopic(30, byReference...)
	o.exec(`create table backup as select * from outbox_events;
		alter table outbox_events disable trigger walpost_append_only;
		delete from outbox_events where aggregate_type = 'late' and payload->>'n' = '1';
		update outbox_events set payload = '{"n": 7}' where aggregate_type = 'late' and payload->>'n' = '7'`)
	o.createTopic("late")
	o.awaitQuarantined("topic", 0)
	o.insertMany("late", 31, 5, 5)
	o.awaitQuarantined("behind", 6+5)
	o.awaitConfirmed()
	if got := len(o.read("late")); got != 35-2-11 {
		t.Errorf("%d events are published, want 22", got)
	}
	const retry = "quarantine retry --code row_missing"
	testkit.Await(t, "the loss in the log", func() bool { return strings.Contains(r.logText(), "have lost their payloads") })
	if stdout, stderr, code := o.run("status"); code != 3 || !strings.Contains(stdout+stderr, retry) {
		t.Errorf("status: exit %d\n%s%s", code, stdout, stderr)
	}
	if _, stderr, code := o.run(strings.Fields(retry)...); code != 3 || !strings.Contains(stderr, "2 refused again") {
		t.Errorf("retry without the rows: exit %d\n%s", code, stderr)
	}

	o.exec(`update outbox_events e set payload = b.payload from backup b where b.event_id = e.event_id and b.payload->>'n' = '7'`)
	file := filepath.Join(t.TempDir(), "payload.json")
	must.OK(t, os.WriteFile(file, []byte(query[string](o, `select payload::text from backup where aggregate_type = 'late' and payload->>'n' = '1'`)), 0o600))
	o.must("quarantine", "replace", "1", "--payload", file, "--reason", "from the backup")
	o.must(strings.Fields(retry)...)
	o.awaitQuarantined("behind", 0)
	if repeats := checkNumbers(t, o.read("late"), 35); repeats > 0 {
		t.Errorf("%d repeats", repeats)
	}
}

// TestI2QuarantineOfAnOlderRelease: a relay that cannot read the events in quarantine publishes no later ones before them.
func TestI2QuarantineOfAnOlderRelease(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, 0)
	o.startWithMissingTopic(10, "--quarantine-topic-missing-after", "1s").stop()
	o.exec(`alter table walpost.quarantine drop column value_bytes, drop column value_sha256`)
	o.createTopic("late")
	o.insertMany("late", 11, 10, 5)
	if s := o.start().awaitReason("postgres_refuses"); s.Hint == nil || !strings.Contains(*s.Hint, "walpost init") {
		t.Errorf("hint: %v", s.Hint)
	}
	o.must("init")
	o.wantEachOnce("late", 20)
}

// TestRowsDeletedUnderTheQuarantine: verify names events of which only the quarantine tells. A discard of those without a payload
// leaves the one that has got its payload back.
func TestRowsDeletedUnderTheQuarantine(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, 0)
	o.startWithMissingTopic(6, byReference...)
	o.exec(`delete from outbox_events where aggregate_type = 'late'`)
	says := func(want string, args ...string) {
		t.Helper()
		if stdout, stderr, _ := o.run(args...); !strings.Contains(stdout+stderr, want) {
			t.Errorf("%s does not say %q:\n%s%s", args, want, stdout, stderr)
		}
	}
	says("6 are in quarantine", "verify", "--settle", "0s")
	o.createTopic("late")
	o.awaitQuarantined("topic", 0)
	o.must("quarantine", "discard", "1", "--reason", "gone")
	o.awaitQuarantined("refused", 5) // the sixth has the key of the first
	says("no longer has the payload of event 1", "quarantine", "retry", "1", "--plan")
	says("1 refused again", "quarantine", "retry", "1")

	file := filepath.Join(t.TempDir(), "payload.json")
	must.OK(t, os.WriteFile(file, []byte(`{"n": 6}`), 0o600))
	says("1 blocked by an earlier event", "quarantine", "replace", "6", "--payload", file, "--reason", "from the backup")
	o.must("quarantine", "discard", "--code", "row_missing", "--reason", "gone")
	o.awaitQuarantined("published", 1)
	says("5 were discarded", "verify", "--settle", "0s")
}

// TestOfflineRetryEndsATry: a relay was killed while it published a topic's events.
func TestOfflineRetryEndsATry(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, 0)
	o.startWithMissingTopic(600, byReference...).stop()
	o.createTopic("late")
	o.exec(`update walpost.checkpoint set releasing = array(select id from walpost.quarantine), written_by = pg_current_xact_id()`)
	o.must("quarantine", "retry", "--all", "--offline")
	if repeats := checkNumbers(t, o.read("late"), 600); repeats > 0 {
		t.Errorf("%d repeats", repeats)
	}
}
