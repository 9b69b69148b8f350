package e2e

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// TestKill9InATransaction: what is delivered of a large transaction is not sent
// again, although nothing of it can be confirmed.
func TestKill9InATransaction(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	const rows = 60_000
	o := newOutbox(t, kafkaMajor)
	o.createTopic("order")
	o.insertMany("order", 1, rows, 997)
	for _, at := range []int{rows / 5, rows / 2} {
		r := o.startBinary(failpoints(t), []string{stallAt(at + rows/10)})
		o.awaitCount("order", at)
		r.kill()
	}
	r := o.start()
	o.awaitConfirmed()
	s := r.await("all published", func(s admin.Status) bool { return s.InFlight.Events == 0 })
	r.stop()
	o.noRepeats("order", rows)
	t.Logf("the last relay published %d and found %d in Kafka", s.Published.Events, s.Ignored["already_in_kafka"])
}

// TestZombie: an instance is frozen with events in flight, another one takes
// over, and the first wakes up. It cannot write any more, and ends by itself.
func TestZombie(t *testing.T) {
	t.Parallel()
	zombie(newOutbox(t, kafkaMajor), func() {})
}

// TestZombieForgotten: the partitions are quiet for so long that the broker has forgotten
// who wrote there. It would take what the first instance sends.
func TestZombieForgotten(t *testing.T) {
	tier.Long(t, tier.Brokers)
	t.Parallel()
	cluster := privateKafka(t, kafkaserver.Options{Settings: map[string]string{
		"producer.id.expiration.ms": "4000", "producer.id.expiration.check.interval.ms": "500",
	}})
	o := newOutboxAt(t, testkit.Postgres(t, kafkaMajor).NewDB(t), cluster.Addr())
	zombie(o, func() {
		testkit.Await(t, "the broker to forget the producers", func() bool { return o.producersKnown("order") == 0 })
	})
}

// producersKnown is of how many producers the broker knows what they wrote last to a topic.
func (o *outbox) producersKnown(aggregateType string) (n int) {
	o.t.Helper()
	partitions, err := topic.Ranges(o.t.Context(), o.brokers, o.topic(aggregateType))
	must.OK(o.t, err)
	client, err := kgo.NewClient(kgo.SeedBrokers(o.brokers...))
	must.OK(o.t, err)
	defer client.Close()
	request := kmsg.NewDescribeProducersRequest()
	request.Topics = []kmsg.DescribeProducersRequestTopic{{Topic: o.topic(aggregateType)}}
	for p := range partitions {
		request.Topics[0].Partitions = append(request.Topics[0].Partitions, int32(p))
	}
	response, err := request.RequestWith(o.t.Context(), client)
	must.OK(o.t, err)
	for _, p := range response.Topics[0].Partitions {
		must.OK(o.t, kerr.ErrorForCode(p.ErrorCode))
		n += len(p.ActiveProducers)
	}
	return n
}
