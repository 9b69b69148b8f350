package e2e

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/base/failpoint"
	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// TestQuarantine: an event that Kafka refuses holds only its own aggregate. When the
// topic takes it, one command publishes it and what came after it, in order.
func TestQuarantine(t *testing.T) {
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := newOutbox(t, major)
		name := o.topic("doc")
		testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: name, Partitions: 1})
		r := o.start()
		o.insertLarge("doc", "a", 1, 10)
		o.insertLarge("doc", "a", 2, 3_000_000)
		o.insertLarge("doc", "b", 3, 10)
		o.insertLarge("doc", "a", 4, 10)
		o.insertLarge("doc", "b", 5, 10)
		o.awaitQuarantined("refused", 1)
		o.awaitQuarantined("behind", 1)
		r.awaitPublished(3)
		o.awaitConfirmed()

		out := o.must("quarantine", "list")
		if !strings.Contains(out, "MESSAGE_TOO_LARGE") || !strings.Contains(out, "2 events, 1 blocked by earlier ones") {
			t.Errorf("list:\n%s", out)
		}
		if _, stderr, code := o.run("quarantine", "retry", "--all"); code != 3 || !strings.Contains(stderr, "MESSAGE_TOO_LARGE") {
			t.Errorf("retry of an event that is refused still: exit %d\n%s", code, stderr)
		}
		// Not known to a relay that was killed, but to the next.
		r.kill()
		r = o.start()
		o.insertLarge("doc", "a", 6, 10)
		o.insertLarge("doc", "b", 7, 10)
		o.awaitQuarantined("behind", 2)
		alterTopic(t, o.brokers, name, "max.message.bytes", "20000000")
		o.retryAll()
		o.insertLarge("doc", "a", 8, 10)
		o.awaitQuarantined("published", 3)
		o.awaitCount("doc", 8)
		o.awaitConfirmed()
		o.inOrder("doc", 8)
		if out := o.must("quarantine", "list"); !strings.Contains(out, "empty") {
			t.Errorf("afterwards:\n%s", out)
		}
		r.awaitReady()
		r.stop()
	})
}

// TestQuarantineMissingTopic: the events of a topic that does not exist are set aside
// after a while, the slot moves on, and they are published in order, by themselves, when
// the topic is made.
func TestQuarantineMissingTopic(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := newOutbox(t, major)
		o.createTopic("order")
		r := o.start("--quarantine-topic-missing-after", "1s")
		o.insertMany("late", 1, 100, 5)
		l := o.startLoad("order", 1, 10, 7) // else nothing is delivered, and the topic is not at fault
		o.awaitQuarantined("topic", 100)
		// An event is as old as its commit, and not as its stay in quarantine.
		stay := query[float64](o, `select extract(epoch from now() - min(noted_at))::float8 from walpost.quarantine where slot = $1`, o.slot)
		if p, _ := o.peek("--limit", "1"); len(p.Events) == 0 || p.Events[0].Age < stay+1 {
			t.Errorf("in quarantine for %g seconds, and more than one in memory before: %+v", stay, p.Events)
		}
		o.insertMany("late", 101, 600, 5)
		o.awaitQuarantined("topic", 700)
		o.awaitConfirmed()
		if _, stderr, code := o.run("status"); code != 3 || !strings.Contains(stderr, "UNKNOWN_TOPIC_OR_PARTITION") {
			t.Errorf("status: exit %d\n%s", code, stderr)
		}
		r.kill()
		r = o.start("--quarantine-topic-missing-after", "1s")
		o.insertMany("late", 701, 100, 5)
		o.createTopic("late")
		o.insertMany("late", 801, 100, 5)
		o.awaitCount("late", 900)
		testkit.Await(t, "an empty quarantine", func() bool { return o.quarantined("topic") == 0 })
		o.insertMany("late", 901, 100, 5)
		o.awaitCount("late", 1000)
		n := l.stop()
		o.awaitConfirmed()
		o.inOrder("late", 1000)
		o.inOrder("order", n)
		r.stop()
	})
}

// TestI2MissingTopicThenMissingPartition: events wait for their topic, in memory or in quarantine. One names a partition that the new topic
// lacks. The later events of its aggregate stay behind it until the operator has mended it.
func TestI2MissingTopicThenMissingPartition(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	for where, after := range map[string]string{"memory": "1h", "quarantine": "1s"} {
		t.Run(where, func(t *testing.T) {
			t.Parallel()
			o := newOutbox(t, kafkaMajor)
			o.exec(`alter table ` + o.table + ` add column shard int`)
			o.createTopic("order")
			r := o.startMapped("{partition: shard}", "--quarantine-topic-missing-after", after)
			l := o.startLoad("order", 1, 10, 7) // else nothing is delivered, and the topic is not at fault
			o.exec(`insert into ` + o.table + ` (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at, shard)
				select gen_random_uuid(), 'late', 'a', 'Created', jsonb_build_object('n', n), now(), case n when 2 then 50 end from generate_series(1, 4) n`)
			if where == "quarantine" {
				o.awaitQuarantined("topic", 4)
			} else {
				r.awaitReason("topic_missing")
			}
			l.stop()
			o.createTopic("late")
			o.awaitQuarantined("refused", 1)
			o.awaitQuarantined("behind", 2)
			o.awaitCount("late", 1)
			number := query[string](o, `select coalesce(number, id)::text from walpost.quarantine where slot = $1 and state = 'refused'`, o.slot)
			o.must("quarantine", "replace", number, "--key", "a", "--reason", "test")
			o.awaitCount("late", 4)
			r.stop()
			o.inOrder("late", 4)
		})
	}
}

// TestSeveralMissingPartitionsOfAKey: events that are held name a partition that does not exist, too. The operator mends
// one after the other, and status gives the reason of the one that the others wait for now.
func TestSeveralMissingPartitionsOfAKey(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	o.exec(`alter table ` + o.table + ` add column shard int`)
	o.createTopic("order")
	r := o.startMapped("{partition: shard}")
	o.exec(`insert into ` + o.table + ` (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at, shard)
		select gen_random_uuid(), 'order', 'a', 'Created', jsonb_build_object('n', n), now(), case when n < 4 then 50 + n end from generate_series(1, 4) n`)
	o.awaitQuarantined("behind", 3)
	for _, step := range []struct {
		partition int
		mend      string
	}{{51, "replace --key a"}, {52, "discard"}, {53, "replace --key a"}} {
		var number string
		testkit.Await(t, "the next event to be refused", func() bool {
			number = query[string](o, `select coalesce(min(coalesce(number, id))::text, '') from walpost.quarantine where slot = $1 and state = 'refused' and partition = $2`, o.slot, step.partition)
			return number != ""
		})
		o.says(3, "partition", "status")
		o.must(strings.Fields("quarantine " + step.mend + " " + number + " --reason test")...)
	}
	o.awaitCount("order", 3)
	r.stop()
	o.inOrder("order", 3)
}

// TestQuarantineStop: a relay that is stopped does not wait for a topic that does not exist, also
// where nothing was written since.
func TestQuarantineStop(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	o.createTopic("order")
	r := o.start("--quarantine-topic-missing-after", "1h")
	o.insertMany("order", 1, 10, 3)
	r.awaitPublished(10)
	o.insertMany("late", 1, 10, 3)
	r.await("a hold", func(s admin.Status) bool {
		_, held := holdOf(s, o.topic("late"), "UNKNOWN_TOPIC_OR_PARTITION")
		return held
	})
	r.stop()
	if n := o.quarantined("topic"); n != 10 {
		t.Errorf("%d events are in quarantine, want 10", n)
	}
	o.createTopic("late")
	r = o.start()
	o.awaitCount("late", 10)
	o.awaitConfirmed()
	r.stop()
	o.inOrder("late", 10)
}

// TestQuarantineRow: a row that makes no event is set aside, with the later ones of its
// aggregate. Corrected settings, a replacement or a reason to give it up let them go on.
func TestQuarantineRow(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	o.createTopic("order")
	o.exec(`alter table ` + o.table + ` add column shard text`)
	write := func(n int, key string, shard any) {
		t.Helper()
		o.exec(`insert into `+o.table+` (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at, shard)
			values (gen_random_uuid(), 'order', $1, 'Created', jsonb_build_object('n', $2::int), now(), $3)`, key, n, shard)
	}
	r := o.startMapped("{partition: shard}")
	write(1, "a", nil)
	write(2, "a", "none")
	write(3, "b", "none")
	write(4, "a", nil)
	write(5, "b", nil)
	write(6, "c", nil)
	o.awaitQuarantined("refused", 2)
	r.awaitPublished(2)
	o.awaitQuarantined("behind", 2)
	o.awaitConfirmed()
	ids := query[[]int64](o, `select array_agg(id order by id) from walpost.quarantine where slot = $1 and state = 'refused'`, o.slot)
	if out := o.must("quarantine", "show", fmt.Sprint(ids[0])); !strings.Contains(out, "not a partition number") || !strings.Contains(out, "the row is not a valid event") {
		t.Errorf("show:\n%s", out)
	}
	if _, stderr, code := o.run("quarantine", "retry", fmt.Sprint(ids[0])); code != 3 || !strings.Contains(stderr, "not a partition number") {
		t.Errorf("retry with the same configuration: exit %d\n%s", code, stderr)
	}
	if n := query[int](o, `select cardinality(releasing) from walpost.checkpoint where slot = $1`, o.slot); n != 0 {
		t.Errorf("%d events are said to be published now", n)
	}
	if _, stderr, code := o.run("quarantine", "discard", fmt.Sprint(ids[1])); code != 2 || !strings.Contains(stderr, "--reason") {
		t.Errorf("discard without a reason: exit %d\n%s", code, stderr)
	}
	o.must("quarantine", "discard", fmt.Sprint(ids[1]), "--reason", "test data")
	o.awaitQuarantined("behind", 1)
	r.stop()

	r = o.start() // without the partition column the row makes an event
	o.must("quarantine", "retry", fmt.Sprint(ids[0]))
	o.awaitQuarantined("published", 3)
	o.inOrder("order", 5) // all but the one that was given up
	r.stop()
}

// TestQuarantineBack: an event was discarded by mistake. It can be had back, also when the quarantine
// is empty: after the newer ones of its aggregate, which it says, and proof does not call disorder.
func TestQuarantineBack(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	name := o.topic("doc")
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: name, Partitions: 1})
	r := o.start()
	o.insertLarge("doc", "a", 1, 3_000_000)
	o.insertLarge("doc", "a", 2, 10)
	o.awaitQuarantined("behind", 1)
	id := query[string](o, `select id::text from walpost.quarantine where slot = $1 and state = 'refused'`, o.slot)
	o.must("quarantine", "discard", id, "--reason", "a mistake")
	o.awaitCount("doc", 1)
	alterTopic(t, o.brokers, name, "max.message.bytes", "20000000")
	if out := o.must("quarantine", "retry", id, "--plan"); !strings.Contains(out, "publish 1 event that had been discarded") {
		t.Errorf("plan:\n%s", out)
	}
	if _, _, code := o.run("quarantine", "retry", "--all"); code != 3 || o.quarantined("discarded") != 1 {
		t.Errorf("retry --all: exit %d, and %d events are discarded", code, o.quarantined("discarded"))
	}
	testkit.Await(t, "the event", func() bool { // a broker takes the setting over a moment later
		_, _, _ = o.run("quarantine", "retry", id)
		return o.quarantined("published") == 2
	})
	o.insertLarge("doc", "a", 3, 10)
	o.awaitCount("doc", 3)
	var got []int
	for _, rec := range o.read("doc") {
		got = append(got, number(t, rec))
		if late := rec.Headers[len(rec.Headers)-1].Key == "walpost-discarded"; late != (number(t, rec) == 1) {
			t.Errorf("event %d: the header is there: %t", number(t, rec), late)
		}
	}
	if !slices.Equal(got, []int{2, 1, 3}) {
		t.Errorf("events %v", got)
	}
	o.must("verify", "--settle", "1s")
	r.stop()
}

// TestQuarantineAsks: refusals in a row, for one reason, are the configuration's fault.
// The relay holds, and says how to go on.
func TestQuarantineAsks(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	r := o.start("--quarantine-in-a-row", "3")
	for n := range 10 {
		o.insertMany("not a topic", n, 1, 10)
	}
	s := r.awaitReason("poison")
	if !strings.Contains(value(s.Detail), "3 events in a row") || !strings.Contains(value(s.Hint), "--quarantine-in-a-row") {
		t.Errorf("detail %q, hint %q", value(s.Detail), value(s.Hint))
	}
	r.kill()
	r = o.start("--quarantine-in-a-row", "0")
	o.awaitQuarantined("refused", 10)
	o.awaitConfirmed()
	r.stop()
}

// TestQuarantineKilled: the relay is killed at every step of setting an event aside and of
// publishing it later. Each event comes once, and in order.
func TestQuarantineKilled(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	for _, p := range failpoint.Points() {
		if p.Reach != failpoint.Quarantining {
			continue
		}
		t.Run(p.Name, func(t *testing.T) {
			t.Parallel()
			o := newOutbox(t, kafkaMajor)
			name := o.topic("doc")
			testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: name, Partitions: 1})
			r := o.startBinary(failpoints(t), []string{failpoint.Env + "=" + p.Name + "=crash"}, "--quarantine-in-a-row", "0")
			o.insertLarge("doc", "a", 1, 10)
			for n := 2; n < 20; n += 3 {
				o.insertLarge("doc", fmt.Sprint("k", n%2), n, 2_000_000)
				o.insertLarge("doc", fmt.Sprint("k", n%2), n+1, 10)
				o.insertLarge("doc", "a", n+2, 10)
			}
			if !strings.HasSuffix(p.Name, "released") {
				r.died(p.Name)
				r = o.start()
			}
			testkit.Await(t, "the events in quarantine", func() bool { return o.quarantined("refused")+o.quarantined("behind") == 12 })
			alterTopic(t, o.brokers, name, "max.message.bytes", "20000000")
			if strings.HasSuffix(p.Name, "released") {
				_, _, _ = o.run("quarantine", "retry", "--all", "--wait", "1ms")
				r.died(p.Name)
				r = o.start()
			}
			o.retryAll()
			o.awaitQuarantined("published", 12)
			o.awaitConfirmed()
			r.stop()
			o.inOrder("doc", 19)
		})
	}
}

// TestQuarantineLongRelease: more is held behind an event than is published at once. The
// relay is killed, or is stopped, in between; the next one goes on.
func TestQuarantineLongRelease(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	name := o.topic("doc")
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: name, Partitions: 1})
	r := o.start()
	o.insertLarge("doc", "0", 1, 2_000_000)
	o.insertMany("doc", 2, 4999, 1)
	o.awaitQuarantined("behind", 4999)
	r.stop()
	alterTopic(t, o.brokers, name, "max.message.bytes", "20000000")
	for range 2 {
		_, _, _ = o.run("quarantine", "retry", "--all", "--wait", "1ms")
		r = o.startBinary(failpoints(t), []string{failpoint.Env + "=quarantine.after-released=crash"})
		r.died("quarantine.after-released")
	}
	r = o.start()
	o.awaitQuarantined("published", 5000)
	o.insertMany("doc", 5001, 100, 1)
	o.awaitCount("doc", 5100)
	o.awaitConfirmed()
	r.stop()
	o.inOrder("doc", 5100)
}

// TestQuarantineFull: more is held than there is room for. What is released makes room for the rest.
func TestQuarantineFull(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	name := o.topic("doc")
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: name, Partitions: 1})
	o.createTopic("order")
	r := o.start("--quarantine-max-events", "1000")
	o.insertLarge("doc", "0", 1, 2_000_000)
	o.insertMany("doc", 2, 2000, 1)
	r.awaitSaid("the quarantine is full")
	o.insertMany("order", 1, 10, 3)
	_, _, _ = o.run("quarantine", "retry", "--all") // it is refused once more
	alterTopic(t, o.brokers, name, "max.message.bytes", "20000000")
	o.retryAll()
	o.awaitCount("doc", 2001)
	o.awaitCount("order", 10)
	o.awaitConfirmed()
	r.stop()
	o.inOrder("doc", 2001)
}

// TestQuarantineManyKeys: many aggregates wait, as behind a partition that was away for long. They are
// released together, though some of them are refused once more.
func TestQuarantineManyKeys(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic("doc"), Partitions: 3, Config: map[string]string{"max.message.bytes": "100"}})
	r := o.start("--quarantine-in-a-row", "0")
	o.insertMany("doc", 1, 2500, 1000)
	for n := range 3 {
		o.insertLarge("doc", fmt.Sprintf("large %d", n), 2501+n, 100_000)
	}
	testkit.Await(t, "the events in quarantine", func() bool { return o.quarantined("refused")+o.quarantined("behind") == 2503 })
	alterTopic(t, o.brokers, o.topic("doc"), "max.message.bytes", "10000")
	testkit.Await(t, "those that the topic takes now", func() bool {
		_, _, _ = o.run("quarantine", "retry", "--all")
		return o.quarantined("refused")+o.quarantined("behind") == 3
	})
	o.insertMany("doc", 2504, 1000, 1000)
	o.awaitCount("doc", 3500)
	alterTopic(t, o.brokers, o.topic("doc"), "max.message.bytes", "1000000")
	o.retryAll()
	o.awaitConfirmed()
	r.stop()
	o.inOrder("doc", 3503)
}

// TestQuarantineTopicKilled: the relay is killed while it publishes what has waited for a topic.
// Each event comes once, in order.
func TestQuarantineTopicKilled(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	for _, point := range []string{"quarantine.before-released", "quarantine.after-released"} {
		t.Run(point, func(t *testing.T) {
			t.Parallel()
			o := newOutbox(t, kafkaMajor)
			o.createTopic("order")
			flags := []string{"--quarantine-topic-missing-after", "1s"}
			r := o.start(flags...)
			o.insertMany("late", 1, 1300, 7)
			l := o.startLoad("order", 1, 10, 7)
			o.awaitQuarantined("topic", 1300)
			l.stop()
			r.stop()
			o.createTopic("late")
			for _, n := range []string{"1", "2"} { // the first event alone, and then many
				r = o.startBinary(failpoints(t), []string{failpoint.Env + "=" + point + "=crash@" + n}, flags...)
				r.died(point)
			}
			r = o.start(flags...)
			testkit.Await(t, "an empty quarantine", func() bool { return o.quarantined("topic") == 0 })
			o.insertMany("late", 1301, 100, 7)
			o.awaitCount("late", 1400)
			o.awaitConfirmed()
			r.stop()
			o.inOrder("late", 1400)
		})
	}
}

// TestQuarantineRowKilled: the relay is killed when it has published a row that makes an event by
// now. The next one finds that in Kafka.
func TestQuarantineRowKilled(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	o.createTopic("order")
	o.exec(`alter table ` + o.table + ` add column shard text default 'none'`)
	r := o.startMapped("{partition: shard}")
	o.insertMany("order", 1, 3, 1)
	o.awaitQuarantined("refused", 3)
	o.awaitConfirmed()
	r.stop()
	_, _, _ = o.run("quarantine", "retry", "--all", "--wait", "1ms")
	r = o.startBinary(failpoints(t), []string{failpoint.Env + "=quarantine.before-released=crash"}) // without the partition column
	r.died("quarantine.before-released")
	r = o.start()
	o.awaitQuarantined("published", 3)
	o.awaitConfirmed()
	r.stop()
	o.inOrder("order", 3)
	for _, rec := range o.read("order") {
		if _, there := rec.Header("event_type"); !there {
			t.Errorf("event %d lacks its headers: %q", number(t, rec), rec.Headers)
		}
	}
}

// TestQuarantineKeyless: a compacted topic refuses an event without a key, as only a connector
// makes one.
func TestQuarantineKeyless(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := emptyConnectorOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t))
	alterTopic(t, o.brokers, o.topic("order"), "cleanup.policy", "compact")
	connector, worker := o.connectorFiles(with())
	if _, stderr, code := o.runPlain("init", "--debezium", connector, "--worker", worker); code != 0 {
		t.Fatalf("init: exit %d\n%s", code, stderr)
	}
	r := o.runDebezium(connector, worker)
	r.awaitStream()
	o.exec(`insert into out (aggregatetype, type, payload) values ('order', 'Created', '{"n": 1}')`)
	o.awaitQuarantined("refused", 1)
	o.awaitConfirmed()
	if _, stderr, code := o.runJSON("status", "--admin-listen", "off"); code != 3 || !strings.Contains(stderr, "INVALID_RECORD") || !strings.Contains(stderr, "walpost quarantine replace ID --key KEY --reason WHY") {
		t.Errorf("status: exit %d\n%s", code, stderr)
	}
	id := query[int](o, `select coalesce(number, id) from walpost.quarantine where slot = $1`, o.slot)
	o.must("quarantine", "replace", strconv.Itoa(id), "--key", "7", "--reason", "the topic is compacted")
	if list := o.read("order"); len(list) != 1 || string(list[0].Key) != "7" {
		t.Errorf("%d events arrived, want 1 with key 7: %v", len(list), list)
	}
	r.stop()
}

// TestGapWithAMissingTopic: the stream waits until a gap is filled. A topic that does not exist
// must not make that last for ever, also where the gap has events of no other one.
func TestGapWithAMissingTopic(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	for _, others := range []int{0, 5} {
		o := afterTen(t, 15)
		o.dropSlot()
		o.insertMany("later", 1, 3, 1)
		if others > 0 {
			o.insertMany("order", 11, others, 3)
		}
		o.recoverAlone()
		r := o.start("--quarantine-topic-missing-after", "3s")
		r.awaitReason("topic_missing")
		o.insertMany("order", 11+others, 10, 3)
		o.awaitCount("order", 20+others)
		o.awaitQuarantined("topic", 3)
		o.createTopic("later")
		o.awaitCount("later", 3)
		r.awaitReady()
		r.stop()
	}
}
