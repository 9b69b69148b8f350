package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// TestTopicMissing: the events of a topic that does not exist wait, with the
// command that makes it; those of others flow. A crash meanwhile loses none of
// them; once the topic is there, they flow too.
func TestTopicMissing(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, 15)
	o.createTopic("here")
	r := o.start()
	r.awaitReady()
	o.insertMany("later", 1, 60, 7)
	behind := o.walNow()
	o.insertMany("here", 1, 40, 7)
	s := r.awaitReason("topic_missing")
	h, ok := holdOf(s, o.topic("later"), "UNKNOWN_TOPIC_OR_PARTITION")
	if command := "kafka-topics.sh --create --topic " + o.topic("later"); !ok || s.State != "holding" ||
		!strings.Contains(value(h.Hint), command) || !strings.Contains(value(s.Hint), command) {
		t.Errorf("state %s, hint %q, holds %+v; want %q", s.State, value(s.Hint), s.Holds, command)
	}
	r.probesWhileHolding("topic_missing")
	r.await("events of the other topic", func(s admin.Status) bool { return s.Published.Events == 40 })
	o.noRepeats("here", 40)
	o.confirmedBelow(behind)
	r.kill()
	r = o.start()
	r.awaitReason("topic_missing")
	o.createTopic("later")
	r.awaitPublished(60)
	r.awaitReady()
	o.awaitConfirmed()
	r.stop()
	o.noRepeats("later", 60)
	// These were acked, but above an event that was not: they come again from
	// PostgreSQL, and are found in Kafka.
	o.noRepeats("here", 40)
}

// TestTopicCreated: with topics.create a missing topic is made as configured.
func TestTopicCreated(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	name := o.topic("made")
	testkit.CleanUpTopic(t, o.brokers, name)
	r := o.start("--topics-create", "--topics-partitions", "3", "--topics-replication-factor", "1",
		"--topics-config", "retention.ms=1234567", "--topics-config", "cleanup.policy=compact,delete")
	o.insertMany("made", 1, 90, 9)
	r.awaitPublished(90)
	r.stop()
	o.noRepeats("made", 90)
	ranges, err := topic.Ranges(t.Context(), o.brokers, name)
	must.OK(t, err)
	if len(ranges) != 3 {
		t.Errorf("%d partitions, want 3", len(ranges))
	}
	var resp *kafka.DescribeConfigsResponse
	client := kafkaAdmin(t, o.brokers)
	testkit.Await(t, "the topic's configuration", func() bool {
		// A starved broker says that it is not available.
		resp, err = client.DescribeConfigs(t.Context(), &kafka.DescribeConfigsRequest{
			Resources: []kafka.DescribeConfigRequestResource{{ResourceType: kafka.ResourceTypeTopic, ResourceName: name}},
		})
		return err == nil
	})
	got := map[string]string{}
	for _, e := range resp.Resources[0].ConfigEntries {
		got[e.ConfigName] = e.ConfigValue
	}
	if got["retention.ms"] != "1234567" || got["cleanup.policy"] != "compact,delete" {
		t.Errorf("retention.ms %q, cleanup.policy %q", got["retention.ms"], got["cleanup.policy"])
	}
}

// TestTopicMadeAnew: a topic is deleted while events are written for it and made
// again, once with more and once with fewer partitions. Whatever was acked had
// been in the old one; the rest arrives in the new one without a restart.
func TestTopicMadeAnew(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	name := o.topic("order")
	testkit.CreateTopic(t, o.brokers, name, 4)
	r := o.start(goOnAfterLoss)
	o.insertMany("order", 1, 100, 13)
	r.awaitPublished(100)
	next, old := 101, 4
	for _, partitions := range []int{7, 3} {
		must.OK(t, topic.Delete(t.Context(), o.brokers, name))
		testkit.Await(t, "end of the topic", func() bool {
			names, err := topic.List(t.Context(), o.brokers)
			return err == nil && !strings.Contains(strings.Join(names, " ")+" ", name+" ")
		})
		o.insertMany("order", next, 100, 13)
		r.awaitReason("topic_missing")
		r.await("all events to wait", func(s admin.Status) bool { return s.InFlight.Events == 100 })
		// An old broker lists a topic no longer that it still deletes.
		testkit.Await(t, "the topic again", func() bool {
			return topic.Create(t.Context(), o.brokers, topic.Spec{Name: name, Partitions: partitions}) == nil
		})
		r.awaitPublished(uint64(next + 99))
		next += 100
		o.wantGap(r, "kafka_lost")
		got := o.read("order")
		type key struct {
			key       string
			partition int
		}
		last, first := map[key]int{}, map[key]int{}
		if len(got) != 100 {
			t.Errorf("%d records in the new topic, want 100", len(got))
		}
		for _, rec := range got {
			n, k := number(t, rec), key{string(rec.Key), rec.Partition}
			if n <= last[k] || n < next-100 || n >= next {
				t.Errorf("key %s: event %d behind %d", rec.Key, n, last[k])
			}
			last[k] = n
			if first[k] == 0 {
				first[k] = n
			}
			// A record that was sent to the old topic and may have been stored keeps
			// its partition: the relay cannot tell that the topic is another one.
			was, is := partitionOf(k.key, old), partitionOf(k.key, partitions)
			if rec.Partition != is && rec.Partition != was {
				t.Errorf("key %s is in partition %d, want %d of %d", rec.Key, rec.Partition, is, partitions)
			}
		}
		for k := range first {
			was, is := key{k.key, partitionOf(k.key, old)}, key{k.key, partitionOf(k.key, partitions)}
			if was != is && last[was] > 0 && first[is] > 0 && last[was] > first[is] {
				t.Errorf("key %s: event %d went to its old partition after event %d had gone to the new one", k.key, last[was], first[is])
			}
		}
		old = partitions
		// From here on every event goes where its key belongs now.
		o.insertMany("order", next, 100, 13)
		r.awaitPublished(uint64(next + 99))
		next += 100
		for _, rec := range o.read("order") {
			if want := partitionOf(string(rec.Key), partitions); number(t, rec) >= next-100 && rec.Partition != want {
				t.Errorf("key %s is in partition %d, want %d of %d", rec.Key, rec.Partition, want, partitions)
			}
		}
	}
	o.awaitConfirmed()
	r.stop()
}

// TestPartitionsAdded: under load a topic gets more partitions. Keys move, and
// yet no event of a key is appended before its predecessors.
func TestPartitionsAdded(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	const keys = 101
	o := newOutbox(t, 15)
	name := o.topic("order")
	// With the broker's own clock in the records the order can be seen across
	// partitions.
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: name, Partitions: 3, Config: map[string]string{"message.timestamp.type": "LogAppendTime"}})
	r := o.start()
	l := o.startLoad("order", 1, 20, keys)
	r.await("events in the old partitions", func(s admin.Status) bool { return s.Published.Events > 600 })
	addPartitions(t, o.brokers, name, 8)
	o.awaitMoved(name)
	l.awaitMore(600)
	written := l.stop()
	o.awaitConfirmed()
	r.awaitReady()
	r.stop()

	type place struct {
		newest, oldest int
		first, last    time.Time
	}
	places := map[string]map[int]*place{}
	seen := map[int]bool{}
	moved := 0
	for _, rec := range o.read("order") {
		n, key := number(t, rec), string(rec.Key)
		if seen[n] {
			t.Errorf("event %d came twice", n)
		}
		seen[n] = true
		if places[key] == nil {
			places[key] = map[int]*place{}
		}
		p := places[key][rec.Partition]
		if p == nil {
			p = &place{oldest: n, first: rec.Time}
			places[key][rec.Partition] = p
		}
		if n <= p.newest {
			t.Errorf("key %s: event %d behind %d", key, n, p.newest)
		}
		p.newest, p.last = n, rec.Time
	}
	if len(seen) != written {
		t.Errorf("%d events arrived, want %d", len(seen), written)
	}
	for key, in := range places {
		before, after := partitionOf(key, 3), partitionOf(key, 8)
		for p := range in {
			if p != before && p != after {
				t.Errorf("key %s is in partition %d, want %d or %d", key, p, before, after)
			}
		}
		if old, young := in[before], in[after]; before != after && old != nil && young != nil {
			moved++
			if young.oldest <= old.newest || young.first.Before(old.last) {
				t.Errorf("key %s: event %d was appended to partition %d at %s, event %d to partition %d at %s", key,
					young.oldest, after, young.first, old.newest, before, old.last)
			}
		}
	}
	if moved == 0 {
		t.Error("no key has moved: the test proves nothing")
	}
}

// awaitMoved waits until a partition that is new has a record.
func (o *outbox) awaitMoved(name string) {
	o.t.Helper()
	testkit.Await(o.t, "records in the new partitions", func() bool {
		ranges, err := topic.Ranges(o.t.Context(), o.brokers, name)
		return err == nil && len(ranges) == 8 && ranges[7].End > 0
	})
}

// TestThousandTopics: a thousand topics are made and written, in little memory. It runs alone: the broker needs a core for that.
func TestThousandTopics(t *testing.T) {
	tier.Long(t, tier.Limits)
	const topics, each = 1000, 5
	cluster := privateKafka(t, kafkaserver.Options{})
	o := newOutboxAt(t, testkit.Postgres(t, kafkaMajor).NewDB(t), cluster.Addr())
	r := o.startBinary(binary(t, true), nil, "--topics-create", "--topics-partitions", "2")
	heap := r.watchHeap()
	r.awaitReady()
	o.exec(`insert into `+o.table+` (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		select gen_random_uuid(), 't' || n % $1::int, 'a', 'Created', jsonb_build_object('n', n), now() from generate_series(0, $2::int) n`, topics, topics*each-1)
	testkit.AwaitWithin(t, 3*time.Minute, "the events of all topics", func() bool {
		s, ok := r.status()
		return ok && s.Published.Events == topics*each
	})
	heap.wantAtMost(40, fmt.Sprintf("%d topics", topics))
	o.awaitConfirmed()
	r.stop()

	client := kafkaAdmin(t, o.brokers)
	partition := partitionOf("a", 2)
	ask := map[string][]kafka.OffsetRequest{}
	for i := range topics {
		ask[o.topic(fmt.Sprint("t", i))] = []kafka.OffsetRequest{kafka.LastOffsetOf(partition), kafka.LastOffsetOf(1 - partition)}
	}
	var resp *kafka.ListOffsetsResponse
	testkit.Await(t, "the ends of all partitions", func() (ok bool) {
		var err error
		resp, err = client.ListOffsets(testkit.Context(t), &kafka.ListOffsetsRequest{Topics: ask})
		return err == nil
	})
	if len(resp.Topics) != topics {
		t.Errorf("%d topics, want %d", len(resp.Topics), topics)
	}
	for name, partitions := range resp.Topics {
		for _, p := range partitions {
			want := int64(each)
			if p.Partition != partition {
				want = 0
			}
			if p.Error != nil || p.LastOffset != want {
				t.Errorf("%s partition %d has %d records (%v), want %d", name, p.Partition, p.LastOffset, p.Error, want)
			}
		}
	}
	for _, i := range []int{0, 499, 999} {
		for n, rec := range o.read(fmt.Sprint("t", i)) {
			if want := i + n*topics; number(t, rec) != want {
				t.Errorf("topic %d record %d has n=%d, want %d", i, n, number(t, rec), want)
			}
		}
	}
}

// TestI9TopicMadeAnew: a topic is deleted and made again, and has only some of its events. The relay
// under which it happens tells of it, or the next one that starts. One command
// publishes what the topic lacks, and nothing to other topics.
func TestI9TopicMadeAnew(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	for _, running := range []bool{true, false} {
		t.Run(fmt.Sprintf("running=%t", running), func(t *testing.T) {
			t.Parallel()
			o := newOutbox(t, 0)
			r := o.publishTen()
			o.createTopic("user")
			o.insertMany("user", 1, 5, 3)
			r.awaitPublished(15)
			o.awaitConfirmed()
			r.stop()
			if running {
				r = o.start()
				r.awaitReady()
			}
			before := o.read("order")
			o.makeAnew("order")
			for i := range before {
				if string(before[i].Key) == "0" {
					o.produce(before[i].Partition, &before[i])
				}
			}
			events := 10
			if running {
				events = 20
				o.insertMany("order", 11, 10, 3)
				o.wantGap(r, "kafka_lost")
				o.awaitConfirmed()
				r.kill() // the gap outlives the process
			}
			r = o.start()
			o.wantGap(r, "kafka_lost")
			o.must("recover", "--wait", "1m")
			r.awaitReady()
			o.must("status")
			if n := len(o.missing("order")); n != 5 {
				t.Errorf("%d events are not in the topic, want the 5 of the other one", n)
			}
			if n := len(o.read("order")); !running && n != events {
				t.Errorf("%d records, want each of the %d events once", n, events)
			}
			if n := len(o.read("user")); n != 5 {
				t.Errorf("%d records in the other topic, want 5", n)
			}
			r.stop()
			r = o.start()
			r.awaitReady()
			o.must("status")
			r.stop()
		})
	}
}

// TestRecoverBeforeTheRelayKnows: as long as a relay has not seen what Kafka has, recover does not say that
// nothing is missing.
func TestRecoverBeforeTheRelayKnows(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := afterTen(t, 0)
	away := o.viaBrokers("127.0.0.1:1")
	r := away.start()
	r.await("Kafka", func(s admin.Status) bool { return s.Reason != nil })
	if stdout, stderr, code := away.run("recover", "--admin-listen", r.Admin()); code != 1 || !strings.Contains(stderr, "still checking whether events are missing") {
		t.Errorf("exit %d\n%s%s", code, stdout, stderr)
	}
	r.stop()
	r = o.start()
	r.awaitReady()
	o.must("recover", "--admin-listen", r.Admin())
	r.stop()
}

// TestI9LostAfterDelete: a topic has lost an event whose row the application had deleted long before.
// The relay runs, and the topic gets no event that would tell. Only an operator can close that gap.
func TestI9LostAfterDelete(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, 0)
	r := o.publishTen()
	o.exec(`delete from ` + o.table + ` where payload->>'n' = '1'`)
	testkit.Await(t, "the deleted row to be counted", func() bool {
		return query[bool](o, `select deletes from walpost.checkpoint`)
	})
	testkit.DeleteTopic(t, o.brokers, o.topic("order"))
	o.createTopic("order")
	o.wantGap(r, "kafka_lost")
	if _, stderr, code := o.run("recover", "--wait", "1m"); code != 3 || !strings.Contains(stderr, "--give-up") {
		t.Errorf("recover with a row that is gone: exit %d\n%s", code, stderr)
	}
	if n := len(o.missing("order")); n > 0 {
		t.Errorf("%d events that the table has are missing", n)
	}
	o.must("recover", "--give-up", "that one is not needed")
	r.awaitReady()
	r.stop()
}

// TestFewerPartitionsDelayNoStart: a topic is created again with fewer partitions, and has lost what it had.
// Once that is a gap, no start waits for the partitions that are gone.
func TestFewerPartitionsDelayNoStart(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	name := o.topic("order")
	testkit.CreateTopic(t, o.brokers, name, 8)
	r := o.start()
	o.insertMany("order", 1, 100, 13)
	r.awaitPublished(100)
	o.awaitConfirmed()
	r.stop()
	testkit.DeleteTopic(t, o.brokers, name)
	testkit.CreateTopic(t, o.brokers, name, 2)
	r = o.start()
	o.wantGap(r, "kafka_lost")
	r.stop()
	r = o.start()
	r.await("the start", func(s admin.Status) bool { return value(s.Reason) == "gap" })
	for _, unwanted := range []string{"create the topic", "Kafka request failed"} {
		if strings.Contains(r.logText(), unwanted) {
			t.Errorf("the second start says %q:\n%s", unwanted, r.logText())
		}
	}
	if s, _ := r.status(); s.Protection.Tail != nil {
		t.Errorf("tail off: %s", value(s.Protection.Tail))
	}
	o.must("recover", "--wait", "1m")
	r.awaitReady()
	if n := len(o.missing("order")); n != 0 {
		t.Errorf("%d events are not in the topic", n)
	}
	r.stop()
}

// TestDeletedTopicDelaysOneStart: the first start notes that a topic is deleted, and the next one waits less. When the topic
// comes back, what it lacks is a gap.
func TestDeletedTopicDelaysOneStart(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	o.createTopic("order")
	o.createTopic("old")
	r := o.start()
	o.insertMany("order", 1, 10, 3)
	o.insertMany("old", 1, 30, 13)
	r.awaitPublished(40)
	o.awaitConfirmed()
	r.stop()
	o.deleteTopic("old")
	r = o.start()
	testkit.Await(t, "the note for the next start", func() bool {
		if s, _ := r.status(); value(s.Reason) == "kafka_unreachable" {
			t.Fatalf("Kafka can be reached: %s", value(s.Detail))
		}
		return query[bool](o, `select coalesce($1 = any (in_vain), false) from walpost.checkpoint`, "topic "+o.topic("old"))
	})
	r.stop()
	r = o.start()
	r.awaitReady()
	if log := r.logText(); strings.Contains(log, "offsets of") || strings.Contains(log, "create the topic") {
		t.Errorf("the second start waits as the first one:\n%s", log)
	}
	o.says(3, "had records and was deleted", "recover")
	o.createTopic("old")
	o.insertMany("old", 31, 100, 13) // more than it had
	o.wantGap(r, "kafka_lost")
	o.must("recover", "--wait", "1m")
	r.awaitReady()
	if n := len(o.missing("old")); n != 10 {
		t.Errorf("%d events are not in the topic, want the 10 of the other one", n)
	}
	r.stop()
}

// TestI9LostJustBeforeTheStop: a topic is made anew, and has more records than before when the relay is
// stopped. The relay knows of the loss, and still asks for a partition that no broker leads. The ends of the
// partitions do not tell the next one.
func TestI9LostJustBeforeTheStop(t *testing.T) {
	tier.Long(t, tier.Brokers)
	t.Parallel()
	cluster := privateKafka(t, kafkaserver.Options{Brokers: 3})
	o := newOutboxAt(t, testkit.Postgres(t, kafkaMajor).NewDB(t), cluster.Addr())
	spec := topic.Spec{Name: o.topic("order"), Partitions: 2, Replication: 1, Config: map[string]string{"min.insync.replicas": "1"}}
	testkit.CreateTopicSpec(t, o.brokers, spec)
	r := o.start(goOnAfterLoss)
	o.insertMany("order", 1, 20, 1)
	r.awaitPublished(20)
	o.awaitConfirmed()
	must.OK(t, topic.Delete(t.Context(), o.brokers, spec.Name))
	testkit.Await(t, "the topic again", func() bool { return topic.Create(t.Context(), o.brokers, spec) == nil })
	resp, err := kafkaAdmin(t, o.brokers).Metadata(testkit.Context(t), &kafka.MetadataRequest{Topics: []string{spec.Name}})
	must.OK(t, err)
	for _, p := range resp.Topics[0].Partitions {
		if p.ID != partitionOf("0", 2) {
			must.OK(t, cluster.Kill9(t.Context(), p.Leader.ID-1))
		}
	}
	o.insertMany("order", 21, 50, 1)
	r.awaitPublished(70)
	r.stop()
	must.OK(t, cluster.StartAgain(t.Context()))
	r = o.start()
	o.wantGap(r, "kafka_lost")
	o.recovers(r, 70)
	r.stop()
}
