package e2e

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// TestI9LostAndNotInTheTable: a topic has lost events that a refill does not find. The gap stays open, and says why.
func TestI9LostAndNotInTheTable(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	t.Run("the template has changed", func(t *testing.T) {
		t.Parallel()
		o := newOutbox(t, 0)
		o.publishTen().stop()
		o.makeAnew("order")
		o.prefix += ".v2"
		o.createTopic("order")
		r := o.start()
		o.wantGap(r, "kafka_lost")
		o.says(3, "no row belongs to", "recover", "--wait", "1m")
		o.must(strings.Fields(o.verify(3).Replay)[1:]...)
		o.must("recover", "--give-up", "published again")
		r.awaitReady()
		r.stop()
		o.noRepeats("order", 10)
	})
	t.Run("an earlier table is dropped", func(t *testing.T) {
		t.Parallel()
		o := newOutbox(t, 0)
		r := o.publishTen("--poll-interval", "1s")
		o.statements(`begin; alter table outbox_events rename to archive; create table outbox_events (like archive including all); ` +
			`alter publication ` + o.slot + ` add table outbox_events; commit`)
		o.insertMany("order", 11, 5, 3)
		o.awaitCount("order", 15)
		r.awaitReady()
		o.exec(`drop table archive`)
		o.insertMany("order", 16, 5, 3)
		o.awaitCount("order", 20)
		r.awaitReady()
		r.stop()
		o.makeAnew("order")
		r = o.start()
		o.wantGap(r, "kafka_lost")
		o.says(3, "an earlier table public.outbox_events was dropped", "recover", "--wait", "1m")
		r.stop()
	})
}

// TestI9ReplayHidesNoLoss: while no relay runs, a replay would fill a topic that was made anew up to its old end.
func TestI9ReplayHidesNoLoss(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, 0)
	o.publishTen().stop()
	o.must("replay", "--from", "1h")
	o.exec("update walpost.replay set run = 'interrupted', events = 0, at_table = '', at_place = '', finished_at = null")
	o.makeAnew("order")
	o.says(4, "a replay would hide it", "replay", "--from", "1h")
	o.says(4, "a replay would hide it", "replay", "--resume", "interrupted")
	r := o.start()
	o.wantGap(r, "kafka_lost")
	o.must("recover", "--wait", "1m")
	r.stop()
	o.noRepeats("order", 10)
}

// TestI9FromGivesUpNothingUnsaid: --from is refused where events were never published. Where it counts, the plan of a later
// recover and its outcome say so.
func TestI9FromGivesUpNothingUnsaid(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, 0)
	o.publishTen().stop()
	o.insertMany("order", 11, 5, 3)
	o.dropSlot()
	o.says(2, "is in the future", "recover", "--from", "2999-01-01T00:00")
	o.says(2, "never published", "recover", "--from", "1s", "--offline")
	o.must("recover", "--offline")
	o.noRepeats("order", 15)

	o.makeAnew("order")
	r := o.start()
	o.wantGap(r, "kafka_lost")
	r.stop()
	o.says(1, "give up the rows written before", "recover", "--from", "1h", "--wait", "1ms")
	o.says(0, "as set by an earlier --from", "recover", "--plan")
	o.says(0, "older rows were skipped", "recover", "--offline")
}

// TestI9SharedTopicMadeAnewBeforeTheStop: another producer has filled the new topic beyond the old end. The relay sees it when it stops.
func TestI9SharedTopicMadeAnewBeforeTheStop(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, 0)
	r := o.publishTen()
	before := o.read("order")
	o.makeAnew("order")
	// The producer is idempotent, because a record without a producer id proves no loss.
	other, err := kgo.NewClient(kgo.SeedBrokers(o.brokers...), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	must.OK(t, err)
	defer other.Close()
	for _, was := range append(before, before...) {
		record := &kgo.Record{Topic: was.Topic, Partition: int32(was.Partition), Key: []byte("another"), Value: []byte("{}"), Timestamp: was.Time}
		must.OK(t, other.ProduceSync(t.Context(), record).FirstErr())
	}
	r.stop()
	o.says(3, "Kafka has lost records", "status")
}

// TestTopicIDTellsOfALoss: the topic is made anew and filled beyond its old end while no relay runs. Only its id tells (I9). Once the gap is
// filled, the new id counts.
func TestTopicIDTellsOfALoss(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, 0)
	awaitID := func() (id string) {
		testkit.Await(t, "the id in the checkpoint", func() bool {
			id = query[string](o, `select coalesce(min(topic_id), '') from walpost.checkpoint_offset`)
			return id != ""
		})
		return id
	}
	r := o.publishTen()
	first, before := awaitID(), o.read("order")
	r.stop()
	o.makeAnew("order")
	for _, was := range slices.Repeat(before, 3) {
		o.produce(was.Partition, &topic.Record{Topic: was.Topic, Key: []byte("another"), Value: []byte("{}"), Time: was.Time})
	}
	o.says(3, "has lost records, and no relay", "recover")
	o.says(4, "a replay would hide it", "replay", "--from", "1h")
	r = o.start()
	o.wantGap(r, "kafka_lost")
	o.says(0, "published 10 events", "recover", "--wait", "1m")
	if awaitID() == first {
		t.Error("the checkpoint has the old id")
	}
	r.stop()
	o.must("recover")
	r = o.start()
	r.awaitReady()
	r.stop()
}

// TestI9TopicIDWhileRunning: the same while a relay runs that cannot look for its last batch. Here retention has removed that offset.
func TestI9TopicIDWhileRunning(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	o := newOutbox(t, 0)
	r := o.publishTen()
	testkit.Await(t, "the id in the checkpoint", func() bool {
		return query[bool](o, `select count(topic_id) > 0 from walpost.checkpoint_offset`)
	})
	before := o.read("order")
	o.makeAnew("order")
	for _, was := range slices.Repeat(before, 3) {
		o.produce(was.Partition, &topic.Record{Topic: was.Topic, Key: []byte("another"), Value: []byte("{}"), Time: was.Time})
	}
	o.expire("order")
	o.wantGap(r, "kafka_lost")
	o.says(0, "published 10 events", "recover", "--wait", "1m")
	r.awaitReady()
	r.stop()
	o.must("recover")
}

// TestTopicMadeAnewIsDoubtedOnce: events have waited for a topic that was deleted. The relay doubts for some seconds that the new one
// ends so early. It does that for one partition, and not for each of twelve.
func TestTopicMadeAnewIsDoubtedOnce(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, 0)
	o.createTopic("order")
	o.createTopic("tick")
	r := o.start("--quarantine-topic-missing-after", "1s", goOnAfterLoss)
	o.insertMany("order", 1, 200, 200)
	o.awaitCount("order", 200)
	o.deleteTopic("order")
	o.insertMany("order", 201, 200, 200)
	testkit.Await(t, "the events in quarantine", func() bool {
		o.insertMany("tick", 1, 1, 1)
		return o.quarantined("topic") == 200
	})
	o.createTopic("order")
	testkit.Await(t, "the release", func() bool { return o.quarantined("topic") == 0 })
	if n := strings.Count(r.logText(), "partition ends before the checkpoint's offset"); n > 2 {
		t.Errorf("%d partitions were doubted", n)
	}
	r.stop()
}
