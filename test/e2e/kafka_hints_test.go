package e2e

import (
	"regexp"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// TestHintsRestoreService: topics that take no events, each for another reason. The
// relay says what to do about each, and that is done, with nothing else.
func TestHintsRestoreService(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	set := func(key, value string) func(name string) {
		return func(name string) { alterTopic(t, o.brokers, name, key, value) }
	}
	faults := []struct {
		reason string
		config map[string]string // of the topic; nil: there is none
		size   int               // of the payload
		hint   string            // what it names
		follow func(name string)
	}{
		{"UNKNOWN_TOPIC_OR_PARTITION", nil, 10, "create it", func(name string) {
			must.OK(t, topic.Create(t.Context(), o.brokers, topic.Spec{Name: name, Partitions: 1}))
		}},
		{"MESSAGE_TOO_LARGE", map[string]string{"max.message.bytes": "1000"}, 5_000,
			"raise max.message.bytes", set("max.message.bytes", "1000000")},
		{"RECORD_LIST_TOO_LARGE", map[string]string{"segment.bytes": "1048576", "max.message.bytes": "5000000"}, 2_000_000,
			"raise segment.bytes", set("segment.bytes", "10000000")},
		{"INVALID_TIMESTAMP", map[string]string{"message.timestamp.before.max.ms": "1"}, 10,
			"raise its message.timestamp.before.max.ms", set("message.timestamp.before.max.ms", "86400000")},
	}
	for _, f := range faults {
		kind := strings.ToLower(f.reason)
		if f.config != nil {
			testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic(kind), Partitions: 1, Config: f.config})
		}
		o.exec(`insert into `+o.table+` (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
			select gen_random_uuid(), $1, 'a', 'Created', jsonb_build_object('n', n, 'pad', repeat('x', $2)), now() from generate_series(1, 3) n`,
			kind, f.size)
	}
	r := o.start("--quarantine=false")
	for _, f := range faults {
		name := o.topic(strings.ToLower(f.reason))
		var h diagnose.Hold
		r.await(f.reason, func(s admin.Status) (ok bool) {
			h, ok = holdOf(s, name, f.reason)
			return ok
		})
		if !strings.Contains(value(h.Hint), f.hint) {
			t.Errorf("%s: hint %q, want something of %q", f.reason, value(h.Hint), f.hint)
		}
	}
	for _, f := range faults {
		f.follow(o.topic(strings.ToLower(f.reason)))
	}
	r.awaitPublished(uint64(3 * len(faults)))
	r.awaitReady()
	o.awaitConfirmed()
	r.stop()
	for _, f := range faults {
		o.noRepeats(strings.ToLower(f.reason), 3)
	}
}

// TestTopicNamesCollide: Kafka makes no topic whose name differs from another's only in "." and "_". The command
// that status names publishes its events.
func TestTopicNamesCollide(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	o.createTopic("e_f")
	r := o.start("--topics-create", "--quarantine-topic-missing-after", "1s")
	o.insertMany("e_f", 1, 1, 1)
	r.awaitPublished(1)
	o.insertMany("e.f", 1, 3, 2)
	o.awaitQuarantined("topic", 3)
	_, stderr, code := o.runJSON("status")
	command := regexp.MustCompile(`"walpost (quarantine replace [^"]+)"`).FindStringSubmatch(stderr)
	if code != 3 || command == nil || !strings.Contains(stderr, "collides") {
		t.Fatalf("status: exit %d\n%s", code, stderr)
	}
	o.must(strings.Fields(strings.Replace(command[1], "TOPIC", o.createTopic("ef"), 1))...)
	o.noRepeats("ef", 3)
	r.stop()
	o.must("maintenance", "start", "--reason", "another template")
	r = o.start("--topic", o.topic("ef")) // the other template
	o.insertMany("e.f", 4, 3, 2)
	r.awaitPublished(3)
	r.awaitReady()
	o.must("status")
	r.stop()
	o.noRepeats("ef", 6)
}
