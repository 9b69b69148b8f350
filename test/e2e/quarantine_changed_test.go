package e2e

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// TestI9ChangedEventsLost: Kafka loses topics with events that an operator has replaced, taken back or
// tried again in quarantine. Verify misses them, and recover and replay publish them as they were, in their
// place. What was discarded does not come back.
func TestI9ChangedEventsLost(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, 0)
	small, large := map[string]string{"max.message.bytes": "3000"}, map[string]string{"max.message.bytes": "1000000"}
	create := func(config map[string]string) {
		for _, name := range []string{"doc", "other"} {
			testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic(name), Partitions: 1, Config: config})
		}
	}
	create(small)
	flags := []string{"--quarantine-in-a-row", "0", "--quarantine-topic-missing-after", "1s", "--poll-interval", "1s"}
	r := o.start(flags...)
	o.insertLarge("doc", "a", 1, 10)
	replaced := o.insertLarge("doc", "a", 2, 5000)
	o.insertLarge("doc", "a", 3, 10)
	discarded := o.insertLarge("doc", "discarded", 4, 5000)
	back := o.insertLarge("doc", "back", 5, 5000)
	o.insertLarge("doc", "again", 6, 5000)
	o.awaitQuarantined("refused", 4)
	o.insertLarge("misspelt", "b", 7, 10)
	o.insertLarge("misspelt", "b", 8, 10)
	o.awaitQuarantined("topic", 2)
	number := func(id string) string {
		return query[string](o, `select coalesce(number, id)::text from walpost.quarantine where slot = $1 and event_id = $2`, o.slot, id)
	}
	payload := filepath.Join(t.TempDir(), "small.json")
	must.OK(t, os.WriteFile(payload, []byte(`{"n": 2, "cut": true}`), 0o600))
	o.must("quarantine", "replace", number(replaced), "--payload", payload, "--reason", "cut")
	o.says(2, "does not exist", "quarantine", "replace", "--in-topic", o.topic("misspelt"), "--to-topic", o.topic("misspelt.too"), "--reason", "misspelt")
	o.says(0, "without waiting for the replacement", "quarantine", "replace", "--in-topic", o.topic("misspelt"), "--to-topic", o.topic("other"), "--reason", "misspelt")
	o.must("quarantine", "discard", number(discarded), number(back), "--reason", "test")
	alterTopic(t, o.brokers, o.topic("doc"), "max.message.bytes", "1000000")
	testkit.Await(t, "what was discarded by mistake", func() bool {
		_, _, _ = o.run("quarantine", "retry", number(back))
		return query[bool](o, `select state = 'published' from walpost.quarantine where slot = $1 and event_id = $2`, o.slot, back)
	})
	o.retryAll()
	o.awaitCount("doc", 5)
	o.awaitConfirmed()

	// said is what the topics have, by key.
	said := func() map[string][]string {
		list := map[string][]string{}
		for _, name := range []string{"doc", "other"} {
			for _, rec := range o.read(name) {
				var headers []string
				for _, h := range rec.Headers {
					if h.Key != "walpost-replay" {
						headers = append(headers, h.Key+"="+string(h.Value))
					}
				}
				list[name+"/"+string(rec.Key)] = append(list[name+"/"+string(rec.Key)], fmt.Sprintf("%.30s %s", rec.Value, headers))
			}
		}
		return list
	}
	before := said()
	proven := func(when string) {
		t.Helper()
		if diff := cmp.Diff(before, said()); diff != "" {
			t.Errorf("%s (-before +now):\n%s", when, diff)
		}
		if v := o.verify(0); v.Events != 8 || !strings.Contains(v.Text, "1 were published in modified form by postgres: 'cut'") ||
			!strings.Contains(v.Text, "2 were published in modified form by postgres: 'misspelt'") || !strings.Contains(v.Text, "1 were discarded by postgres: 'test'") {
			t.Errorf("%s: %+v", when, v)
		}
	}
	proven("before")
	// lose makes the topics again. Copies of the events of a key are there.
	lose := func(key string, missing int) {
		t.Helper()
		r.stop()
		had := o.read("doc")
		for _, name := range []string{"doc", "other"} {
			testkit.DeleteTopic(t, o.brokers, o.topic(name))
		}
		create(large)
		testkit.Await(t, "the end of the old records", func() bool {
			have, err := topic.Count(t.Context(), o.brokers, o.topic("doc"))
			return err == nil && have == 0
		})
		for i := range had {
			if string(had[i].Key) == key {
				o.produce(0, &had[i])
			}
		}
		r = o.start(flags...)
		o.wantGap(r, "kafka_lost")
		if v := o.verify(3); v.Counts["missing"] != missing || len(v.Counts) != 1 || v.Findings[0].Mend != "walpost recover" {
			t.Errorf("the topics are made anew: %+v", v)
		}
	}
	lose("a", 4)
	lost := time.Now()
	o.must("recover", "--wait", "1m")
	r.awaitReady()
	proven("after recover")
	for _, rec := range o.read("other") {
		if rec.Time.Before(lost.Truncate(time.Millisecond)) {
			t.Errorf("a record that was published again is from %s: its topic may delete it at once", rec.Time)
		}
	}

	lose("", 7)
	o.must("recover", "--give-up", "test")
	o.replayFound()
	proven("after replay")
	r.stop()
}

// TestReplaceSaysWhatIsOdd: the file was cut off, and the new key is held.
func TestReplaceSaysWhatIsOdd(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	o := newOutbox(t, 0)
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic("doc"), Partitions: 1, Config: map[string]string{"max.message.bytes": "3000"}})
	r := o.start()
	o.insertLarge("doc", "a", 1, 5000)
	id := o.insertLarge("doc", "b", 2, 5000)
	o.awaitQuarantined("refused", 2)
	number := query[string](o, `select coalesce(number, id)::text from walpost.quarantine where slot = $1 and event_id = $2`, o.slot, id)
	payload := filepath.Join(t.TempDir(), "cut.json")
	must.OK(t, os.WriteFile(payload, []byte(`{"n":`), 0o600))
	_, stderr, code := o.run("quarantine", "replace", number, "--payload", payload, "--key", "a", "--reason", "cut")
	if code != 3 || !strings.Contains(stderr, "looks like malformed JSON") || !strings.Contains(stderr, "1 blocked by an earlier event of their key") ||
		!strings.Contains(stderr, "The replacement is stored") {
		t.Errorf("exit %d\n%s", code, stderr)
	}
	r.stop()
}

// TestI2TemplateTakenBack: a template with a mistake has sent events into quarantine, and is taken back. Later events of their
// aggregates wait until the operator has moved them. A compacted topic needs --overwrite for that.
func TestI2TemplateTakenBack(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	for _, source := range []string{"slot", "poll"} {
		t.Run(source, func(t *testing.T) {
			t.Parallel()
			o := outboxOf(t, source)
			o.publishTen().stop()
			alterTopic(t, o.brokers, o.topic("order"), "cleanup.policy", "compact")
			r := o.start("--topic", o.topic("typo"), "--quarantine-topic-missing-after", "1s")
			o.insertMany("order", 11, 5, 3)
			o.awaitQuarantined("topic", 5)
			r.stop()
			o.insertMany("order", 16, 5, 3)
			r = o.start()
			command := regexp.MustCompile(`"walpost (quarantine replace [^"]+)"`).FindStringSubmatch(value(r.awaitReason("template_taken_back").Hint))
			if command == nil {
				t.Fatalf("no command is named:\n%s", r.logText())
			}
			move := strings.Fields(strings.Replace(command[1], "TOPIC", o.topic("order"), 1))
			o.says(4, "--overwrite", move...)
			o.says(0, "newer events of the same key may be there", append(move, "--overwrite")...)
			o.awaitCount("order", 20)
			r.awaitReady()
			r.stop()
			o.inOrder("order", 20)
		})
	}
}

// TestI2AnotherKeyInACompactedTopic: the old event would take the place of the newest one of that key. So would one that is taken back.
func TestI2AnotherKeyInACompactedTopic(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	r := o.publishTen()
	alterTopic(t, o.brokers, o.topic("order"), "cleanup.policy", "compact")
	o.insertLarge("order", "large", 11, 2<<20)
	o.awaitQuarantined("refused", 1)
	number := query[string](o, `select coalesce(number, id)::text from walpost.quarantine where slot = $1`, o.slot)
	o.says(4, "--overwrite", "quarantine", "replace", number, "--key", "1", "--reason", "the wrong key")
	o.must("quarantine", "discard", number, "--reason", "too large")
	o.says(4, "--overwrite", "quarantine", "retry", number)
	o.says(0, "had been discarded", "quarantine", "retry", number, "--overwrite", "--plan")
	r.stop()
}

// TestI2CompactionUnknown: Kafka does not tell the principal whether the topic is compacted. So the commands ask as if it were.
func TestI2CompactionUnknown(t *testing.T) {
	tier.Long(t, tier.Brokers)
	t.Parallel()
	cluster := privateKafka(t, kafkaserver.Options{SASL: true, Authorizer: true})
	o := newOutboxAt(t, testkit.Postgres(t, kafkaMajor).NewDB(t), cluster.Addr())
	r := o.publishTen()
	o.insertLarge("order", "taken back", 11, 2<<20)
	o.insertLarge("order", "replaced", 12, 2<<20)
	o.awaitQuarantined("refused", 2)
	discarded := query[string](o, `select min(coalesce(number, id))::text from walpost.quarantine where slot = $1`, o.slot)
	refused := query[string](o, `select max(coalesce(number, id))::text from walpost.quarantine where slot = $1`, o.slot)
	o.must("quarantine", "discard", discarded, "--reason", "too large")
	limited := *o
	limited.brokers = cluster.SASLAddr()
	login := scramLogin(t)
	commands := [][]string{
		append([]string{"quarantine", "retry", discarded, "--plan"}, login...),
		append([]string{"quarantine", "replace", refused, "--key", "1", "--reason", "the wrong key", "--plan"}, login...),
	}
	for _, command := range commands { // the principal may not see the topic
		limited.says(4, "grant DESCRIBE_CONFIGS", command...)
	}
	allow(t, cluster, "User:"+kafkaserver.User, o.topic("order"), kafka.ACLOperationTypeWrite)
	for _, command := range commands {
		limited.says(4, "grant DESCRIBE_CONFIGS", command...)
		limited.must(append(slices.Clone(command), "--overwrite")...)
	}
	allow(t, cluster, "User:"+kafkaserver.User, o.topic("order"), kafka.ACLOperationTypeDescribeConfigs)
	for _, command := range commands {
		testkit.Await(t, "the right counts", func() bool {
			_, _, code := limited.run(command...)
			return code == 0
		})
	}
	r.stop()
}

// TestI2TemplateTakenBackNotAllowed: the wrong template has made one topic for two types, and topics.allow lacks it.
func TestI2TemplateTakenBackNotAllowed(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	o.publishTen().stop()
	r := o.start("--topic", o.topic("typo")+".<table>", "--topics-allow", o.topic("order"))
	o.insertMany("order", 11, 3, 3)
	o.insertMany("user", 1, 3, 3)
	o.awaitConfirmed()
	r.stop()
	o.insertMany("order", 14, 3, 3)
	r = o.start()
	r.awaitReason("template_taken_back")
	if said := o.says(3, "--aggregate-type", "status", "--admin-listen", r.Admin()); strings.Contains(said, "quarantine retry") {
		t.Errorf("status names what does not help:\n%s", said)
	}
	replace := []string{"quarantine", "replace", "--in-topic", query[string](o, `select min(topic) from walpost.quarantine`), "--reason", "taken back", "--to-topic"}
	o.says(0, `several aggregate types to that topic, such as ["order" "user"]`, append(replace, o.topic("order"), "--plan")...)
	o.says(1, "still not retried", append(replace, o.topic("order"), "--aggregate-type", "order", "--wait", "0s")...)
	o.must(append(replace, o.createTopic("user"), "--wait", "2m")...)
	o.awaitCount("order", 16)
	o.awaitCount("user", 3)
	r.stop()
	o.inOrder("order", 16)
	o.inOrder("user", 3)
}

// TestDecisionsOutlastTheConfiguration: rows were too large, and an operator has discarded or replaced their events. With a higher
// limit these rows make events. A refill still does as the operator has decided, and publishes a row that was written again.
// Where only the long value, which the relay never read, could tell the two apart, it asks once more.
func TestDecisionsOutlastTheConfiguration(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := refusingLarge(t)
	r := o.start("--max-event-bytes", "1MiB")
	o.insertLarge("doc", "first", 1, 10)
	ids := make(map[string]string)
	for _, key := range []string{"discarded", "replaced", "corrected", "large again"} {
		ids[key] = o.insertLarge("doc", key, 1, 1_300_000)
	}
	o.awaitQuarantined("refused", 4)
	number := func(key string) string {
		return query[string](o, `select id::text from walpost.quarantine where event_id = $1 and state = 'refused'`, ids[key])
	}
	payload := filepath.Join(t.TempDir(), "payload")
	must.OK(t, os.WriteFile(payload, []byte("{}"), 0o600))
	o.must("quarantine", "discard", number("discarded"), number("corrected"), number("large again"), "--reason", "secret")
	o.must("quarantine", "replace", number("replaced"), "--payload", payload, "--reason", "cut")
	o.exec(`with old as (delete from outbox_events where event_id = $1 returning *)
		insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		select event_id, aggregate_type, aggregate_id, event_type, '{}', occurred_at from old`, ids["corrected"])
	o.awaitCount("doc", 3)
	r.stop()

	refill := func() {
		testkit.DeleteTopic(t, o.brokers, o.topic("doc"))
		testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic("doc"), Partitions: 1, Config: map[string]string{"max.message.bytes": "20000000"}})
		r = o.start()
		o.wantGap(r, "kafka_lost")
		o.run("recover", "--wait", "1m") // the gap stays open for the deleted row
	}
	published := func(want ...string) {
		t.Helper()
		var keys []string
		for _, record := range o.read("doc") {
			if keys = append(keys, string(record.Key)); len(record.Value) > 100 && !bytes.Contains(record.Value, []byte("mended")) {
				t.Errorf("the event %s has its first payload", record.Key)
			}
		}
		if !slices.Equal(keys, want) {
			t.Errorf("published: %q, want %q", keys, want)
		}
	}
	refill()
	o.awaitQuarantined("refused", 2)
	published("first", "replaced", "corrected")
	o.must("quarantine", "discard", number("discarded"), number("large again"), "--reason", "secret")
	o.must("recover", "--give-up", "the row was written again")
	r.stop()

	o.statements(`alter table outbox_events disable trigger user; ` + // the table is append-only
		`update outbox_events set payload = payload::jsonb || '{"mended": true}' where aggregate_id = 'large again'`)
	refill()
	published("first", "replaced", "large again", "corrected")
	o.awaitQuarantined("refused", 0)
	r.stop()
}
