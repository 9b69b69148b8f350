package e2e

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestI11IDsOfStrangers: two databases count their events from 1, and publish them to
// the same topic. While one relay is away, the other database's events come, with ids
// that the first one is about to use.
func TestI11IDsOfStrangers(t *testing.T) {
	t.Parallel()
	a := newOutbox(t, 0)
	b := newOutbox(t, kafkaMajor)
	b.prefix = a.prefix
	name := a.createTopic("order")
	write := func(o *outbox, from, to int, text string) {
		o.exec(`insert into `+o.table+` (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
			select lpad(n::text, 32, '0')::uuid, 'order', 'a', 'Created', jsonb_build_object('from', $3::text), now() from generate_series($1::int, $2::int) n`, from, to, text)
	}
	ra, rb := a.start(), b.start()
	write(a, 1, 50, "a")
	ra.awaitPublished(50)
	a.awaitConfirmed()
	ra.kill()
	write(b, 51, 100, "b")
	write(b, 101, 150, "the same")
	rb.awaitPublished(100)
	write(a, 51, 100, "a")
	write(a, 101, 150, "the same")
	ra = a.start()
	a.awaitConfirmed()
	ra.await("all published", func(s admin.Status) bool { return s.InFlight.Events == 0 })
	ra.stop()
	rb.stop()
	from := map[string]int{}
	for _, record := range testkit.ReadAll(t, a.brokers, name) {
		from[string(record.Value)]++
	}
	if from[`{"from": "a"}`] != 100 || from[`{"from": "b"}`] != 50 || from[`{"from": "the same"}`] != 100 {
		t.Errorf("records by origin: %v, want 100 of a, 50 of b, and 50 of each that are the same", from)
	}
}

// TestI11GapOfStrangers: the same, where events are missing and come from the table. Those of the other
// database do not count, though they say the same under the same ids.
func TestI11GapOfStrangers(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	a := newOutbox(t, 0)
	b := newOutbox(t, kafkaMajor)
	b.prefix = a.prefix
	name := a.createTopic("order")
	write := func(o *outbox, from, to int) {
		o.exec(`insert into `+o.table+` (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
			select lpad(n::text, 32, '0')::uuid, 'order', 'a', 'Created', '{}', now() from generate_series($1::int, $2::int) n`, from, to)
	}
	ra, rb := a.start(), b.start()
	write(a, 1, 10)
	write(b, 1, 30)
	ra.awaitPublished(10)
	rb.awaitPublished(30)
	a.awaitConfirmed()
	a.exec(`alter publication ` + a.slot + ` drop table ` + a.table)
	write(a, 11, 30)
	a.exec(`alter publication ` + a.slot + ` add table ` + a.table)
	a.heals(ra, "publication_changed")
	ra.stop()
	rb.stop()
	if n := len(testkit.ReadAll(t, a.brokers, name)); n < 60 {
		t.Errorf("%d records of 60 events", n)
	}
}

// TestFenceOutlivesItsExpiration: the cluster forgets transactional ids that are not
// used. After a relay has run for longer than that, its successor still gets the
// producer id that shuts it out.
func TestFenceOutlivesItsExpiration(t *testing.T) {
	tier.Long(t, tier.Brokers)
	t.Parallel()
	cluster := privateKafka(t, kafkaserver.Options{Settings: map[string]string{
		"transactional.id.expiration.ms": "40000", "transaction.remove.expired.transaction.cleanup.interval.ms": "500",
	}})
	o := newOutboxAt(t, testkit.Postgres(t, kafkaMajor).NewDB(t), cluster.Addr())
	o.createTopic("order")
	r := o.start()
	o.insertMany("order", 1, 10, 3)
	r.awaitPublished(10)
	before := o.producerID()

	// Another id, of the same age, is not renewed.
	client := kafkaAdmin(t, o.brokers)
	var idle *kafka.InitProducerIDResponse
	testkit.Await(t, "a transactional id", func() bool {
		var err error
		idle, err = client.InitProducerID(t.Context(), &kafka.InitProducerIDRequest{
			TransactionalID: "idle", TransactionTimeoutMs: 60_000, ProducerID: -1, ProducerEpoch: -1,
		})
		return err == nil && idle.Error == nil
	})
	testkit.AwaitWithin(t, 3*time.Minute, "its end", func() bool {
		resp, err := client.EndTxn(t.Context(), &kafka.EndTxnRequest{
			TransactionalID: "idle", ProducerID: idle.Producer.ProducerID, ProducerEpoch: idle.Producer.ProducerEpoch, Committed: true,
		})
		return err == nil && errors.Is(resp.Error, kafka.InvalidProducerIDMapping)
	})
	r.kill()
	r = o.start()
	o.insertMany("order", 11, 10, 3)
	r.awaitPublished(10)
	if after := o.producerID(); after != before {
		t.Errorf("the successor has producer id %s, the predecessor had %s", after, before)
	}
	r.stop()
	o.noRepeats("order", 20)
}

// producerID is that of the newest producer in the checkpoint.
func (o *outbox) producerID() string {
	o.t.Helper()
	id, _, _ := strings.Cut(query[string](o, "select producers[cardinality(producers)] from walpost.checkpoint where slot = $1", o.slot), "/")
	return id
}
