package e2e

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// makeAnew deletes a topic and makes it again.
func (o *outbox) makeAnew(aggregateType string) {
	o.t.Helper()
	o.deleteTopic(aggregateType)
	o.createTopic(aggregateType)
	testkit.Await(o.t, "the end of the old records", func() bool {
		have, err := topic.Count(o.t.Context(), o.brokers, o.topic(aggregateType))
		return err == nil && have == 0
	})
}

// TestI9LostAndNotInTheTable: a topic has lost events that a refill does not find. The gap stays open, and says why.
func TestI9LostAndNotInTheTable(t *testing.T) {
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
	t.Parallel()
	o := newOutbox(t, 0)
	o.publishTen().stop()
	o.makeAnew("order")
	o.says(4, "a replay would hide it", "replay", "--from", "1h")
	r := o.start()
	o.wantGap(r, "kafka_lost")
	o.must("recover", "--wait", "1m")
	r.stop()
	o.noRepeats("order", 10)
}

// TestI9FromGivesUpNothingUnsaid: --from is refused where events were never published. Where it counts, the plan of a later
// recover and its outcome say so.
func TestI9FromGivesUpNothingUnsaid(t *testing.T) {
	t.Parallel()
	o := newOutbox(t, 0)
	o.publishTen().stop()
	o.insertMany("order", 11, 5, 3)
	o.dropSlot()
	o.says(2, "has not come yet", "recover", "--from", "2999-01-01T00:00")
	o.says(2, "never published", "recover", "--from", "1s", "--offline")
	o.must("recover", "--offline")
	o.noRepeats("order", 15)

	o.makeAnew("order")
	r := o.start()
	o.wantGap(r, "kafka_lost")
	r.stop()
	o.says(1, "give up the rows from before", "recover", "--from", "1h", "--wait", "1ms")
	o.says(0, "as an earlier --from has said", "recover", "--plan")
	o.says(0, "older rows are left out", "recover", "--offline")
}

// TestI9SharedTopicMadeAnewBeforeTheStop: another producer has filled the new topic beyond the old end. The next relay could not tell.
func TestI9SharedTopicMadeAnewBeforeTheStop(t *testing.T) {
	t.Parallel()
	o := newOutbox(t, 0)
	r := o.publishTen()
	before := o.read("order")
	o.makeAnew("order")
	for _, was := range append(before, before...) {
		o.produce(was.Partition, &topic.Record{Topic: was.Topic, Key: []byte("another"), Value: []byte("{}"), Time: was.Time})
	}
	r.stop()
	o.says(3, "Kafka has lost records", "status")
}
