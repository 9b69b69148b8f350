package e2e

import (
	"testing"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// TestTopicHasOnlyEvents reads a topic with kafka-go's Reader, which hands transaction markers to the application.
// It follows a first start, a kill, a backfill and a handover.
func TestTopicHasOnlyEvents(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	o.publishTen().kill()
	o.insertMany("order", 11, 10, 3)
	r := o.start()
	o.awaitConfirmed()
	r.stop()

	o.insertMany("order", 21, 10, 3)
	o.dropSlot()
	o.recoverAlone()
	r = o.start()
	o.heals(r, checkpoint.SlotMissing)

	standby := o.start()
	o.awaitWaiting(standby)
	r.stop()
	o.insertMany("order", 31, 10, 3)
	standby.awaitPublished(10)
	standby.stop()

	ranges, err := topic.Ranges(t.Context(), o.brokers, o.topic("order"))
	must.OK(t, err)
	var records []topic.Record
	for partition, offsets := range ranges {
		reader := kafka.NewReader(kafka.ReaderConfig{Brokers: o.brokers, Topic: o.topic("order"), Partition: partition, MaxWait: 100 * time.Millisecond})
		defer func() { must.OK(t, reader.Close()) }()
		for range offsets.End {
			m, err := reader.FetchMessage(testkit.Context(t))
			must.OK(t, err)
			records = append(records, topic.Record{Topic: m.Topic, Partition: m.Partition, Key: m.Key, Value: m.Value, Headers: m.Headers})
		}
	}
	checkNumbers(t, records, 40)
	if len(records) != 40 {
		t.Errorf("the reader has got %d messages for 40 events", len(records))
	}
}
