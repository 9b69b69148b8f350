package consumer

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/outbox/outboxkafka"
)

// clusterPartitions gives each of three brokers two partitions to lead. Each partition has one aggregate.
const clusterPartitions = 6

// clusterRun is two instances of a service on three brokers, with a producer that never stops.
type clusterRun struct {
	t       *testing.T
	cluster *kafkaserver.Cluster
	service *service
	topic   *topic
	runners []*outboxkafka.Runner
	version atomic.Int64 // the last that was produced
}

// TestThreeBrokers checks that each event has one effect, in order, through the faults of a cluster.
// The instances must catch up while a fault lasts.
func TestThreeBrokers(t *testing.T) {
	tier.Long(t, tier.Brokers)
	r := startClusterRun(t)
	stopProducer := r.startProducer()
	r.awaitFlow()

	r.logPause("a cut-off leader", func() { r.cutOff((r.coordinator() + 1) % 3) })
	r.logPause("a cut-off coordinator", func() { r.cutOff(r.coordinator()) })
	r.logPause("a killed coordinator", func() {
		coordinator := r.coordinator()
		must.OK(t, r.cluster.Kill9(t.Context(), coordinator))
		r.awaitFlow()
		r.restart(coordinator)
	})
	r.logPause("a rolling restart", func() {
		for broker := range 3 {
			must.OK(t, r.cluster.Term(t.Context(), broker))
			r.restart(broker)
		}
	})

	total := stopProducer() * clusterPartitions
	r.service.awaitApplied(total)
	r.service.checkApplied(total)
	t.Logf("%d events", total)
	for _, runner := range r.runners {
		testkit.Await(t, "an instance that is not blocked", func() bool { return progressOf(runner).Blocked == 0 })
		if lost := progressOf(runner).Lost; lost != 0 {
			t.Errorf("%d records were reported lost", lost)
		}
	}
}

// startClusterRun uses the default timeouts of the brokers and the runner. The group skips
// each partition's first record, so a return to the topic's start would cause a further effect.
func startClusterRun(t *testing.T) *clusterRun {
	r := &clusterRun{t: t}
	r.cluster = testkit.PrivateKafka(t, kafkaserver.Options{Brokers: 3, SeparateController: true, Settings: map[string]string{
		"broker.session.timeout.ms": "9000", "broker.heartbeat.interval.ms": "2000",
	}})
	r.service = newService(t, native)
	r.service.exec(`alter table applied add at timestamptz default clock_timestamp()`)
	r.topic = newTopicOn(t, r.cluster.Addr(), clusterPartitions)
	r.topic.publish(clusterPartitions, 0, 0, nil)
	log := slog.New(slog.NewTextHandler(t.Output(), nil))
	for instance := range 2 {
		runner, _ := r.service.start(outboxkafka.Options{
			Brokers: r.topic.brokers, Group: r.topic.name, Topics: []string{r.topic.name},
			Start: kafka.LastOffset, Workers: 4 * instance, Log: log.With("instance", instance),
			Consumer: outbox.ConsumerOptions{FirstVersion: outbox.FirstOne},
		}, apply)
		r.runners = append(r.runners, runner)
	}
	r.awaitBalance()
	return r
}

// startProducer publishes the next version of each aggregate ten times a second. stop returns the last version.
// Short timeouts keep the producer's share of a pause small.
func (r *clusterRun) startProducer() (stop func() int) {
	t := r.t
	producer, err := kgo.NewClient(kgo.SeedBrokers(r.topic.brokers...), kgo.DefaultProduceTopic(r.topic.name),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProduceRequestTimeout(time.Second),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.MetadataMaxAge(500*time.Millisecond))
	must.OK(t, err)
	t.Cleanup(producer.Close)
	ctx, cancel := context.WithCancel(t.Context())
	var producing sync.WaitGroup
	t.Cleanup(producing.Wait)
	producing.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
			version := int(r.version.Add(1))
			for _, record := range r.topic.records(clusterPartitions, version, version, nil) {
				producer.Produce(t.Context(), record, nil) // a failure shows as a missing effect
			}
		}
	})
	return func() int {
		cancel()
		producing.Wait()
		return int(r.version.Load())
	}
}

// logPause runs a fault, and logs the longest time between two effects of a partition.
func (r *clusterRun) logPause(name string, fault func()) {
	before := r.service.count("applied")
	fault()
	r.awaitFlow()
	r.awaitBalance()
	var pause time.Duration
	must.OK(r.t, r.service.pool.QueryRow(r.t.Context(), `select max(pause) from
		(select n, at - lag(at) over (partition by part order by n) as pause from applied) a where n > $1`, before).Scan(&pause))
	r.t.Logf("%s: the longest pause of a partition was %v", name, pause.Round(100*time.Millisecond))
}

// cutOff separates a leader from the controller until the instances have caught up without it. Clients still reach it.
func (r *clusterRun) cutOff(broker int) {
	t := r.t
	r.awaitEvenLeaders()
	link := r.cluster.ControllerLink(broker)
	link.Refuse()
	link.Cut()
	testkit.Await(t, "other leaders", func() bool { return r.countLed((broker+1)%3, broker) == 0 })
	r.awaitFlow()
	if r.countLed(broker, broker) == 0 {
		t.Fatal("the broker is not cut off: it knows that it leads no partition")
	}
	must.OK(t, link.Accept())
	r.awaitReplicas()
}

func (r *clusterRun) restart(broker int) {
	must.OK(r.t, r.cluster.StartAgain(r.t.Context(), broker))
	r.awaitReplicas()
}

// awaitFlow waits until each partition has applied an event that was not yet produced at the call.
func (r *clusterRun) awaitFlow() {
	version := r.version.Load()
	testkit.AwaitWithin(r.t, 3*time.Minute, "new effects in all partitions", func() bool {
		return r.service.count("applied where version = $1", version+1) >= clusterPartitions
	})
}

func (r *clusterRun) awaitBalance() {
	testkit.AwaitWithin(r.t, 3*time.Minute, "half of the partitions for each instance", func() bool {
		return len(r.runners[0].Partitions()) == clusterPartitions/2 && len(r.runners[1].Partitions()) == clusterPartitions/2
	})
}

// awaitReplicas waits until all brokers agree that every partition, also of the group's offsets, has three replicas in sync.
func (r *clusterRun) awaitReplicas() {
	for broker := range 3 {
		testkit.Await(r.t, "replicas in sync", func() bool {
			partitions := slices.Concat(r.partitions(broker, r.topic.name), r.partitions(broker, "__consumer_offsets"))
			return len(partitions) > clusterPartitions &&
				!slices.ContainsFunc(partitions, func(p kmsg.MetadataResponseTopicPartition) bool { return len(p.ISR) < 3 })
		})
	}
}

// awaitEvenLeaders returns the topic's partitions to their preferred leaders.
func (r *clusterRun) awaitEvenLeaders() {
	request := kmsg.ElectLeadersRequest{TimeoutMillis: 10_000, Topics: []kmsg.ElectLeadersRequestTopic{
		{Topic: r.topic.name, Partitions: []int32{0, 1, 2, 3, 4, 5}},
	}}
	_, err := request.RequestWith(r.t.Context(), r.topic.client)
	must.OK(r.t, err)
	for broker := range 3 {
		testkit.Await(r.t, "the preferred leaders", func() bool { return r.countLed(broker, broker) == clusterPartitions/3 })
	}
}

// countLed returns how many of the topic's partitions a broker leads, according to the witness.
func (r *clusterRun) countLed(witness, broker int) int {
	partitions := r.partitions(witness, r.topic.name)
	if len(partitions) == 0 {
		r.t.Fatalf("broker %d does not list the topic", witness)
	}
	return len(slices.DeleteFunc(partitions, func(p kmsg.MetadataResponseTopicPartition) bool { return int(p.Leader) != broker+1 }))
}

// partitions returns a topic's partitions according to one broker, or nil if that does not answer.
func (r *clusterRun) partitions(witness int, name string) []kmsg.MetadataResponseTopicPartition {
	request := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}}
	response, err := request.RequestWith(r.t.Context(), r.topic.client.SeedBrokers()[witness])
	if err != nil {
		return nil
	}
	return response.Topics[0].Partitions
}

// coordinator returns the index of the group's coordinator.
func (r *clusterRun) coordinator() int {
	request := kmsg.FindCoordinatorRequest{CoordinatorKey: r.topic.name}
	response, err := request.RequestWith(r.t.Context(), r.topic.client)
	must.OK(r.t, err)
	must.OK(r.t, kerr.ErrorForCode(response.ErrorCode))
	return int(response.NodeID) - 1
}
