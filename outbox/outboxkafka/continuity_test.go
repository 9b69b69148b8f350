package outboxkafka

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/outbox/internal/testkit"
)

func (r *rig) recreateTopic() {
	r.Helper()
	response, err := r.client.DeleteTopics(r.Context(), &kafka.DeleteTopicsRequest{Topics: []string{r.topic}})
	if err != nil || response.Errors[r.topic] != nil {
		r.Fatal(response, err)
	}
	testkit.Await(r.T, "the topic's deletion", func() bool {
		answer, err := r.client.Metadata(r.Context(), &kafka.MetadataRequest{Topics: []string{r.topic}})
		return err == nil && answer.Topics[0].Error != nil
	})
	r.createTopic(r.topic, r.partitions)
}

// TestTopicRecreatedWhileBlocked also checks that the lag follows the broker while fetching is paused.
func TestTopicRecreatedWhileBlocked(t *testing.T) {
	t.Parallel()
	for _, workers := range []int{0, 2} {
		t.Run(fmt.Sprint(workers, " workers"), func(t *testing.T) {
			t.Parallel()
			r := setup(t, 1)
			var repaired atomic.Bool
			m := r.start(Options{Workers: workers, Handler: func(ctx context.Context, tx pgx.Tx, m outbox.Message) error {
				if !repaired.Load() {
					return outbox.Outage(errDown)
				}
				return effect(ctx, tx, m)
			}})
			r.publish(r.some(1, 2)...)
			m.awaitLog("is blocked")
			r.publish(r.some(3, 3)...)
			testkit.Await(t, "the second fetch", func() bool { return m.progress().Lag == 3 })
			r.recreateTopic()
			r.publish(r.some(4, 13)...)
			testkit.Await(t, "the new topic's end", func() bool { return m.progress().Lag == 10 })
			repaired.Store(true)
			r.awaitEffects(13)
			m.stop()
			r.check(13)
			if got := r.committed()[0]; got != 10 {
				t.Errorf("committed %d, want 10", got)
			}
		})
	}
}

// TestRecreatedTopicGetsNoOldOffset uses SharedName, where no bookmark would show the next member that the offset is old.
func TestRecreatedTopicGetsNoOldOffset(t *testing.T) {
	t.Parallel()
	r := setup(t, 1)
	shared := outbox.ConsumerOptions{SharedName: true}
	r.publish(r.some(1, 3)...)
	r.consumeTo(3, Options{Consumer: shared})
	r.publish(r.some(4, 4)...)
	m := r.start(Options{Consumer: shared, Handler: func(context.Context, pgx.Tx, outbox.Message) error { return outbox.Outage(errDown) }})
	m.awaitLog("is blocked")
	testkit.Await(t, "the commit that follows a fetch", func() bool {
		m.mu.Lock()
		defer m.mu.Unlock()
		return len(m.assignments) == 1 && !m.assignments[0].bookmarks().uncommitted
	})
	r.recreateTopic()
	r.publish(r.some(4, 13)...)
	m.awaitLog("the topic was recreated")
	time.Sleep(recommitInterval + time.Second) // a correct recommit changes nothing that a test could wait for
	m.stop()
	if got := r.committed()[0]; got > 0 {
		t.Fatalf("committed %d, although no record of the new topic is finished", got)
	}
	r.consumeTo(10, Options{Consumer: shared})
	r.check(13)
}

// TestOldOffsetInRecreatedTopic starts a member after another has committed an offset of the deleted topic.
func TestOldOffsetInRecreatedTopic(t *testing.T) {
	t.Parallel()
	r := setup(t, 1)
	r.publish(r.some(1, 3)...)
	m := r.start(Options{})
	r.awaitEffects(3)
	m.stop()
	r.recreateTopic()
	r.publish(r.some(4, 13)...)
	r.setOffsetsWith(m.opt.commitMark(), 3)
	r.start(Options{})
	r.awaitEffects(13)
	r.check(13)
}

// TestResetOnAnotherLog also restarts the member before it has read a record of that log.
func TestResetOnAnotherLog(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]int64{"shorter": 2, "as long": 3, "longer": 5} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := setup(t, 1)
			r.publish(r.some(1, 3)...)
			r.consumeTo(3, Options{})
			r.recreateTopic()
			for version := range end {
				r.publish(event(0, "skipped", version+1))
			}
			r.setOffsets(end)
			m := r.start(Options{})
			testkit.Await(t, "the reset to be stored", func() bool { return r.scalar("select first_offset from consumer_starts") == int(end) })
			m.stop()
			r.publish(r.some(4, 4)...)
			r.consumeTo(end+1, Options{})
			r.check(4)
		})
	}
}

// TestSampleIsFrozen also varies the record's time, as compaction can.
func TestSampleIsFrozen(t *testing.T) {
	t.Parallel()
	record := kafka.Message{Offset: 7, Key: []byte("k"), Value: []byte("v"), Headers: []kafka.Header{{Key: "id", Value: []byte{0xff}}}}
	for millis := range int64(2) {
		record.Time = time.UnixMilli(millis)
		if got := sampleOf(&record); got != (sample{7, -2224609281900647399}) {
			t.Errorf("got %+v: stored bookmarks would look like recreated topics", got)
		}
	}
}
