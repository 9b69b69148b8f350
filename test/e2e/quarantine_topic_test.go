package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// TestQuarantineWithoutTopic: events for which the configuration had no topic have no order
// among each other. When it is corrected each goes to its own, also while another one still
// has none; and that one can be given a topic that the relay has never written.
func TestQuarantineWithoutTopic(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	for _, name := range []string{"Created", "Changed", "other"} {
		o.createTopic(name)
	}
	write := func(n int, eventType string) {
		t.Helper()
		o.exec(`insert into `+o.table+` (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
			values (gen_random_uuid(), 'no topic', $1, $2, jsonb_build_object('n', $3::int), now())`, fmt.Sprint(n%3), eventType, n)
	}
	r := o.start()
	write(1, "no topic either")
	for n := 2; n <= 9; n++ {
		write(n, []string{"Created", "Changed"}[n%2])
	}
	o.awaitQuarantined("refused", 9)
	o.awaitConfirmed()
	r.stop()

	r = o.start("--topic", o.prefix+".<event_type>")
	if _, stderr, code := o.run("quarantine", "retry", "--all"); code != 3 || !strings.Contains(stderr, "8 events published, 1 refused again") {
		t.Errorf("retry: exit %d\n%s", code, stderr)
	}
	for i, name := range []string{"Created", "Changed"} {
		for _, rec := range o.read(name) {
			if n := number(t, rec); n%2 != i {
				t.Errorf("event %d is in topic %s", n, name)
			}
		}
		if n := len(o.read(name)); n != 4 {
			t.Errorf("%d events in topic %s, want 4", n, name)
		}
	}
	// The last one gets a topic, and has the rest from its row.
	replace := []string{"quarantine", "replace", "--without-topic", "--to-topic", o.topic("other"), "--reason", "the type has no valid name"}
	if out := o.must(append(replace, "--plan")...); !strings.Contains(out, "publish 1 replacement event to topic "+o.topic("other")) {
		t.Errorf("plan:\n%s", out)
	}
	o.must(replace...)
	got := o.read("other")
	if len(got) != 1 || number(t, got[0]) != 1 || string(got[0].Key) != "1" {
		t.Fatalf("%d events in the new topic, want 1: %v", len(got), got)
	}
	for _, name := range []string{"id", "aggregate_type", "event_type", "schema_version", "occurred_at", "walpost-replaced"} {
		if v, there := got[0].Header(name); !there || len(v) == 0 {
			t.Errorf("header %s is missing: %q", name, got[0].Headers)
		}
	}
	o.awaitConfirmed()
	r.stop()
}

// TestQuarantineOlderThanItsTopicKeeps: Kafka deletes records by their own time. Events that waited for
// longer than their topic keeps them stay in quarantine, until the setting that status names is made, if
// their time is from a column.
func TestQuarantineOlderThanItsTopicKeeps(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	o.createTopic("order")
	r := o.startMapped("{timestamp: occurred_at}", "--quarantine-topic-missing-after", "1s")
	o.insertMany("order", 1, 10, 3)
	r.awaitPublished(10)
	o.insertMany("late", 1, 10, 3)
	o.awaitQuarantined("topic", 10)
	setting := regexp.MustCompile(`retention\.ms(?:=| of at least )(\d+)`)
	if _, stderr, code := o.runJSON("status"); code != 3 || !setting.MatchString(stderr) {
		t.Errorf("before there is a topic: exit %d\n%s", code, stderr)
	}
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic("late"), Partitions: 3, Config: map[string]string{"retention.ms": "1"}})
	var hint []string
	testkit.Await(t, "a status that says what Kafka would do", func() bool {
		_, stderr, _ := o.runJSON("status")
		hint = setting.FindStringSubmatch(stderr)
		return strings.Contains(stderr, "Kafka would delete them immediately") && len(hint) > 0
	})
	if _, stderr, code := o.run("quarantine", "retry", "--all"); code != 3 || !strings.Contains(stderr, "cannot be sent now: topic "+o.topic("late")+" keeps records for 1ms") {
		t.Errorf("retry: exit %d\n%s", code, stderr)
	}
	if n := len(o.read("late")); n > 0 || o.quarantined("topic") != 10 {
		t.Errorf("%d events are published, %d wait", n, o.quarantined("topic"))
	}
	alterTopic(t, o.brokers, o.topic("late"), "retention.ms", hint[1])
	o.awaitCount("late", 10)
	testkit.Await(t, "status without a problem", func() bool {
		_, _, code := o.run("status")
		return code == 0
	})
	o.inOrder("late", 10)
	r.stop()
}

// TestI2ReplacedWithoutTopic: an operator replaces an event that waits for a missing topic, with others of its aggregate. When there is
// a topic, all of them come in their order, and before those that are written then.
func TestI2ReplacedWithoutTopic(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	o.createTopic("order")
	r := o.start("--quarantine-topic-missing-after", "1s")
	o.insertMany("order", 1, 10, 3)
	r.awaitPublished(10)
	o.insertMany("late", 1, 3, 1)
	o.awaitQuarantined("topic", 3)
	payload := filepath.Join(t.TempDir(), "payload.json")
	must.OK(t, os.WriteFile(payload, []byte(`{"n": 2, "corrected": true}`), 0o600))
	number := query[string](o, `select (min(id) + 1)::text from walpost.quarantine where slot = $1 and state = 'topic'`, o.slot)
	_, _, _ = o.run("quarantine", "replace", number, "--payload", payload, "--reason", "corrected") // it cannot be sent yet
	o.awaitQuarantined("refused", 1)
	o.createTopic("late")
	testkit.Await(t, "the first event", func() bool { return len(o.read("late")) > 0 })
	o.insertMany("late", 4, 3, 1)
	o.awaitCount("late", 6)
	o.awaitConfirmed()
	r.stop()
	o.inOrder("late", 6)
}

// TestQuarantineTimeOfSending: a column gives the records their time, and has none for some events. They get the
// time of sending, like those of other tables, and so they do not outlive their topic.
func TestQuarantineTimeOfSending(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	o.createTopic("order")
	o.exec(`alter table ` + o.table + ` add made_at timestamptz`)
	r := o.startMapped("{timestamp: made_at}", "--quarantine-topic-missing-after", "1s")
	o.insertMany("order", 1, 10, 3)
	r.awaitPublished(10)
	o.insertMany("late", 1, 10, 3)
	o.awaitQuarantined("topic", 10)
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic("late"), Partitions: 3, Config: map[string]string{"retention.ms": "1"}})
	o.awaitQuarantined("topic", 0)
	r.stop()
}

// testDeniedTopicIsQuarantined checks that a topic without WRITE holds back neither the slot nor other topics,
// and that its events are published in order once the right is granted.
func testDeniedTopicIsQuarantined(t *testing.T, cluster *kafkaserver.Cluster, login []string) {
	o := newOutboxAt(t, testkit.Postgres(t, kafkaMajor).NewDB(t), cluster.Addr())
	user := "User:" + kafkaserver.User
	open, closed := o.createTopic("open"), o.createTopic("closed")
	allow(t, cluster, user, open, kafka.ACLOperationTypeWrite)
	r := o.startAt(cluster.SASLAddr(), append(login, "--quarantine-topic-missing-after", "1s")...)
	o.insertMany("closed", 1, 30, 3)
	load := o.startLoad("open", 1, 10, 7) // a topic is only at fault while others take events
	o.awaitQuarantined("topic", 30)
	written := load.stop()
	o.awaitConfirmed()
	if _, stderr, code := o.run("status"); code != 3 || !strings.Contains(stderr, "TOPIC_AUTHORIZATION_FAILED") {
		t.Errorf("status: exit %d\n%s", code, stderr)
	}
	allow(t, cluster, user, closed, kafka.ACLOperationTypeWrite)
	o.awaitCount("closed", 30)
	o.inOrder("closed", 30)
	o.inOrder("open", written)
	r.stop()
}
