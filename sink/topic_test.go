package sink

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol/metadata"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/testkit/must"
)

func addPartitions(t *testing.T, c *kfake.Cluster, topic string, n int32) {
	t.Helper()
	admin(t, c, func(ctx context.Context, client *kafka.Client) error {
		resp, err := client.CreatePartitions(ctx, &kafka.CreatePartitionsRequest{
			Topics: []kafka.TopicPartitionsConfig{{Name: topic, Count: n}},
		})
		if err != nil {
			return err
		}
		return resp.Errors[topic]
	})
}

// perKey reads a topic and demands, per key, ascending numbers within each
// partition, and nothing twice. It returns how many there are.
func perKey(t *testing.T, c *kfake.Cluster, topic string) map[string][][]int {
	t.Helper()
	out := make(map[string][][]int)
	seen := make(map[int]bool)
	parts := readTopic(t, c, topic)
	for p, records := range parts {
		for _, rec := range records {
			n := number(t, rec)
			if seen[n] {
				t.Fatalf("record %d twice", n)
			}
			seen[n] = true
			key := string(rec.Key)
			if out[key] == nil {
				out[key] = make([][]int, len(parts))
			}
			list := out[key][p]
			if len(list) > 0 && list[len(list)-1] > n {
				t.Fatalf("key %s partition %d: %d behind %d", key, p, n, list[len(list)-1])
			}
			out[key][p] = append(list, n)
		}
	}
	return out
}

// TestI2PartitionsAdded: keys move, and still no record of a key is in its old
// partition after one in its new partition.
func TestI2PartitionsAdded(t *testing.T) { virtual(t, testI2PartitionsAdded) }
func testI2PartitionsAdded(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(2), kfake.SeedTopics(3, "t"))
	// Some batches are unsettled when the topic grows.
	c.Fault(kfake.Fault{Keys: produceKey, Topic: "t", Err: kerr.NotEnoughReplicasAfterAppend, Count: 40})
	r := newRig(t, c, nil).start(t)
	const keys, total = 40, 8000
	for i := range total {
		switch i {
		case total / 4:
			r.until(t, "the old partitions have some", func() bool { return r.ackedTotal() > total/8 })
			addPartitions(t, c, "t", 7)
		case total / 2:
			r.until(t, "the topic has grown", func() bool {
				r.Kafka.mu.Lock()
				defer r.Kafka.mu.Unlock()
				return len(r.topics["t"].lanes) == 7
			})
		}
		if i%10 == 0 {
			r.send(t, "t", 1, "fixed")
			continue
		}
		r.send(t, "t", ByKey, fmt.Sprint("key-", i%keys))
	}
	r.drained(t)
	count, moved := 0, 0
	for key, parts := range perKey(t, c, "t") {
		was, is := 1, 1
		if key != "fixed" {
			was, is = int(codec.PartitionOf([]byte(key), 3)), int(codec.PartitionOf([]byte(key), 7))
		}
		for p, list := range parts {
			count += len(list)
			if len(list) > 0 && p != was && p != is {
				t.Errorf("key %s: %d records in partition %d, want %d or %d", key, len(list), p, was, is)
			}
		}
		if was != is && len(parts[was]) > 0 && len(parts[is]) > 0 {
			moved++
			if last, first := parts[was][len(parts[was])-1], parts[is][0]; last > first {
				t.Errorf("key %s: record %d went to the old partition, %d to the new one before", key, last, first)
			}
		}
	}
	if count != total {
		t.Errorf("%d records arrived, want %d", count, total)
	}
	if moved == 0 {
		t.Error("no key has moved: the test tests nothing")
	}
}

// TestRefusedWhilePartitionsAreAdded: a topic cannot be given its new partitions, because one of the old ones takes
// nothing. A row that makes no event is set aside all the same: its caller has to go on with other topics. The older
// events of its key do not wait for it, and the newer ones do.
func TestRefusedWhilePartitionsAreAdded(t *testing.T) { virtual(t, testRefusedWhilePartitionsAreAdded) }
func testRefusedWhilePartitionsAreAdded(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t", "other"))
	var q kept
	r := withQuarantine(t, c, &q, time.Hour)
	unsettled := c.Fault(kfake.Fault{Keys: produceKey, Topic: "t", Err: kerr.NotEnoughReplicasAfterAppend, Count: -1})
	r.send(t, "t", ByKey, "a")
	r.holdOf(t, "t", 0, "NOT_ENOUGH_REPLICAS_AFTER_APPEND")
	addPartitions(t, c, "t", 4)
	r.until(t, "the topic being given partitions", func() bool {
		r.Kafka.mu.Lock()
		defer r.Kafka.mu.Unlock()
		return r.topics["t"].repartitioning
	})
	r.send(t, "t", ByKey, "b")
	row := &Record{Topic: "t", Partition: ByKey, Key: []byte("b"), Value: []byte("row"), Tag: Tag{Tx: 9, Commit: 9}}
	must.OK(t, r.Refuse(r.ctx, row, &stored.Failure{Code: "not_mappable"}))
	r.send(t, "other", ByKey, "c")
	r.until(t, "the other topic, and the row in quarantine", func() bool { return r.ackedTotal() == 2 })
	r.send(t, "t", ByKey, "b")
	row.Value = []byte("newer row")
	must.OK(t, r.Refuse(r.ctx, row, &stored.Failure{Code: "not_mappable"}))
	unsettled.Remove()
	r.until(t, "the rest", func() bool { return r.ackedTotal() == 6 })
	if got := q.values(); !slices.Equal(got, []string{"row refused", "3 behind", "newer row refused"}) {
		t.Errorf("set aside: %q", got)
	}
	if got := slices.Concat(perKey(t, c, "t")["b"]...); !slices.Equal(got, []int{1}) {
		t.Errorf("records %v of the key in Kafka, want the one before the first row", got)
	}
	if s := r.Status(); s.InFlightRecords != 0 || s.InFlightBytes != 0 || s.InFlightPartitions != 0 {
		t.Errorf("status when all is acked: %+v", s)
	}
}

func TestMissingTopicHolds(t *testing.T) { virtual(t, testMissingTopicHolds) }
func testMissingTopicHolds(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "other"))
	r := newRig(t, c, nil).start(t)
	r.send(t, "t", ByKey, "k")
	r.send(t, "other", ByKey, "k")
	h := r.holdOf(t, "t", -1, "UNKNOWN_TOPIC_OR_PARTITION")
	var e *client.Error
	if h.Class != Permanent || !errors.As(h.Err, &e) || !strings.Contains(problem.Hint(e), "--topic t") {
		t.Errorf("hold %+v, want a permanent one that says how to create it", h)
	}
	r.until(t, "the other topic flows", func() bool { return r.ackedTotal() == 1 })
	must.OK(t, c.CreateTopic("t", 3, nil))
	r.drained(t)
	r.check(t, "t", "other")
}

func TestTopicIsCreated(t *testing.T) { virtual(t, testTopicIsCreated) }
func testTopicIsCreated(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1))
	c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.CreateTopics}, Topic: "t", Err: kerr.PolicyViolation, Count: 2})
	r := newRig(t, c, func(o *Options) {
		o.Topics = TopicPolicy{Create: true, Partitions: 5, ReplicationFactor: 1, Configs: map[string]string{"max.message.bytes": "12345"}}
	}).start(t)
	r.send(t, "t", ByKey, "k")
	r.drained(t)
	if n := len(readTopic(t, c, "t")); n != 5 {
		t.Errorf("%d partitions, want 5", n)
	}
	admin(t, c, func(ctx context.Context, client *kafka.Client) error {
		resp, err := client.DescribeConfigs(ctx, &kafka.DescribeConfigsRequest{Resources: []kafka.DescribeConfigRequestResource{
			{ResourceType: kafka.ResourceTypeTopic, ResourceName: "t", ConfigNames: []string{"max.message.bytes"}},
		}})
		if err != nil {
			return err
		}
		if got := resp.Resources[0].ConfigEntries[0].ConfigValue; got != "12345" {
			t.Errorf("max.message.bytes = %s, want 12345", got)
		}
		return nil
	})
}

// TestTopicsAreCreatedUpToALimit: events decide about their names.
func TestTopicsAreCreatedUpToALimit(t *testing.T) { virtual(t, testTopicsAreCreatedUpToALimit) }
func testTopicsAreCreatedUpToALimit(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1))
	r := newRig(t, c, func(o *Options) { o.Topics = TopicPolicy{Create: true, Most: 2} }).start(t)
	for _, name := range []string{"a", "b"} {
		r.send(t, name, ByKey, "k")
		r.drained(t)
	}
	r.send(t, "c", ByKey, "k")
	if h := r.holdOf(t, "c", -1, "UNKNOWN_TOPIC_OR_PARTITION"); !strings.Contains(problem.Hint(h.Err.(*client.Error)), "topics.create_limit") {
		t.Errorf("hint %q", problem.Hint(h.Err.(*client.Error)))
	}
}

func TestTopicIsNotCreatedUnasked(t *testing.T) { virtual(t, testTopicIsNotCreatedUnasked) }
func testTopicIsNotCreatedUnasked(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.AllowAutoTopicCreation())
	r := newRig(t, c, nil).start(t)
	r.send(t, "t", ByKey, "k")
	r.holdOf(t, "t", -1, "UNKNOWN_TOPIC_OR_PARTITION")
	admin(t, c, func(ctx context.Context, client *kafka.Client) error {
		meta, err := client.Metadata(ctx, &kafka.MetadataRequest{})
		if err == nil && len(meta.Topics) != 0 {
			t.Errorf("topics %v, want none", meta.Topics)
		}
		return err
	})
}

// TestTopicMadeAnew: nothing that was not acked is lost with the old topic.
func TestTopicMadeAnew(t *testing.T) {
	t.Parallel()
	for _, partitions := range []int32{2, 4, 9} {
		runVirtual(t, strconv.Itoa(int(partitions)), func(t *testing.T) {
			// From Kafka 4.5 on an empty log takes only sequence 0 (KAFKA-15591), see
			// TestTopicMadeAnewSequence. The fake then fences the producer's other
			// partitions, which Kafka does not: its epochs are per partition.
			c := newCluster(t, kfake.NumBrokers(2), kfake.SeedTopics(4, "t"), kfake.SeedTopics(2, "other"),
				kfake.MaxVersions(kversion.V4_2_0()))
			r := newRig(t, c, nil).start(t)
			for i := range 100 {
				r.send(t, "t", ByKey, fmt.Sprint(i))
			}
			r.until(t, "the old topic has them", func() bool { return r.ackedTotal() == 100 })
			must.OK(t, c.DeleteTopic("t"))
			for i := range 100 {
				r.send(t, "t", ByKey, fmt.Sprint(i))
				r.send(t, "other", ByKey, fmt.Sprint(i))
			}
			r.until(t, "the other topic flows", func() bool { return r.ackedTotal() == 200 })
			r.holdOf(t, "t", -1, "UNKNOWN_TOPIC_OR_PARTITION")
			// One request with the deleted topic fails as a whole; from then on
			// that topic stays out.
			failures := func() (n int) {
				r.counts.do(func() {
					for _, f := range r.counts.failed {
						n += f
					}
				})
				return n
			}
			before := failures()
			for i := range 200 {
				r.send(t, "other", ByKey, fmt.Sprint(i))
				r.until(t, "the other topic", func() bool { return r.ackedTotal() == 201+i })
			}
			if n := failures() - before; n > 8 {
				t.Errorf("%d failed batches while one topic is missing, want the others undisturbed", n)
			}
			must.OK(t, c.CreateTopic("t", partitions, nil))
			r.drained(t)
			n := 0
			for _, parts := range perKey(t, c, "t") {
				for _, list := range parts {
					n += len(list)
				}
			}
			if n != 100 {
				t.Errorf("%d records in the new topic, want 100", n)
			}
		})
	}
}

// TestTopicMadeAnewSequence: the new log refuses the old sequence, and a new
// epoch is the way out.
func TestTopicMadeAnewSequence(t *testing.T) { virtual(t, testTopicMadeAnewSequence) }
func testTopicMadeAnewSequence(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	r := newRig(t, c, nil).start(t)
	r.send(t, "t", ByKey, "k")
	r.drained(t)
	must.OK(t, c.DeleteTopic("t"))
	r.send(t, "t", ByKey, "k")
	r.holdOf(t, "t", -1, "UNKNOWN_TOPIC_OR_PARTITION")
	r.send(t, "t", ByKey, "k")
	must.OK(t, c.CreateTopic("t", 1, nil))
	r.drained(t)
	r.until(t, "the loss", func() bool { return len(r.Lost(r.ctx)) == 1 })
	if got := readTopic(t, c, "t")[0]; len(got) != 2 || number(t, got[0]) != 1 || number(t, got[1]) != 2 {
		t.Errorf("%d records in the new topic, want those that came after the old one: %v", len(got), got)
	}
	r.counts.do(func() {
		if r.counts.lost != 1 {
			t.Errorf("%d sequence losses counted, want 1", r.counts.lost)
		}
	})
}

// TestI2MadeAnewWithFewerPartitions: while the sink doubts the lower number, it sends no record by the old one.
// The key of such a record would be in two partitions.
func TestI2MadeAnewWithFewerPartitions(t *testing.T) { virtual(t, testI2MadeAnewWithFewerPartitions) }
func testI2MadeAnewWithFewerPartitions(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(3, "t"), kfake.MaxVersions(kversion.V4_2_0()))
	r := newRig(t, c, nil).start(t)
	r.send(t, "t", 0, "k")
	r.drained(t)
	must.OK(t, c.DeleteTopic("t"))
	r.send(t, "t", 0, "k") // it may have reached the old topic
	r.holdOf(t, "t", -1, "UNKNOWN_TOPIC_OR_PARTITION")
	for i := range 100 {
		r.send(t, "t", ByKey, fmt.Sprint(i%20))
	}
	must.OK(t, c.CreateTopic("t", 2, nil))
	r.drained(t)
	n, last := 0, make(map[string]int)
	for p, records := range readTopic(t, c, "t") {
		for _, rec := range records {
			if want := codec.PartitionOf(rec.Key, 2); string(rec.Key) != "k" && int(want) != p {
				t.Fatalf("key %s is in partition %d, want %d", rec.Key, p, want)
			}
			if number(t, rec) <= last[string(rec.Key)] {
				t.Fatalf("record %d behind %d", number(t, rec), last[string(rec.Key)])
			}
			last[string(rec.Key)] = number(t, rec)
			n++
		}
	}
	if n != 101 {
		t.Errorf("%d records in the new topic, want 101", n)
	}
}

// TestLaggingMetadata: a broker that knows fewer partitions than we do is not
// believed at once.
func TestLaggingMetadata(t *testing.T) { virtual(t, testLaggingMetadata) }
func testLaggingMetadata(t *testing.T) {
	r := newRig(t, newCluster(t, kfake.NumBrokers(1)), nil)
	k := r.Kafka
	k.timing = usualTiming()
	k.mu.Lock()
	defer k.mu.Unlock()
	brokers := []metadata.ResponseBroker{{NodeID: 1, Host: "h"}}
	partitions := make([]metadata.ResponsePartition, 6)
	for i := range partitions {
		partitions[i] = metadata.ResponsePartition{PartitionIndex: int32(i), LeaderID: 1}
	}
	tp := &topic{name: "t"}
	if k.updateTopic(tp, partitions, brokers) || len(tp.lanes) != 6 {
		t.Fatalf("%d lanes, want 6", len(tp.lanes))
	}
	if !k.updateTopic(tp, partitions[:4], brokers) || len(tp.lanes) != 6 || tp.repartitioning {
		t.Errorf("%d lanes after one answer with four, want six still", len(tp.lanes))
	}
	if got := tp.lanes[5].leader; got != -1 {
		t.Errorf("leader of the missing partition %d, want none", got)
	}
	if k.updateTopic(tp, partitions, brokers) || !tp.fewer.IsZero() || tp.lanes[5].leader != 1 {
		t.Error("the full answer does not mend it")
	}
	k.updateTopic(tp, partitions[:4], brokers)
	tp.fewer = tp.fewer.Add(-k.timing.metadata)
	if k.updateTopic(tp, partitions[:4], brokers) || len(tp.lanes) != 4 {
		t.Errorf("%d lanes after a lasting four, want 4", len(tp.lanes))
	}
}

// TestOlderLeaders: a broker that is cut off from the others names leaders of before. It
// is believed only when no other answer comes, as for a topic that was created again.
func TestOlderLeaders(t *testing.T) { virtual(t, testOlderLeaders) }
func testOlderLeaders(t *testing.T) {
	r := newRig(t, newCluster(t, kfake.NumBrokers(1)), nil)
	k := r.Kafka
	k.timing = usualTiming()
	k.mu.Lock()
	defer k.mu.Unlock()
	brokers := []metadata.ResponseBroker{{NodeID: 1, Host: "a"}, {NodeID: 2, Host: "b"}}
	before := []metadata.ResponsePartition{{LeaderID: 1, LeaderEpoch: 4}}
	now := []metadata.ResponsePartition{{LeaderID: 2, LeaderEpoch: 5}}
	tp := &topic{name: "t"}
	k.updateTopic(tp, before, brokers)
	k.updateTopic(tp, now, brokers)
	if !k.updateTopic(tp, before, brokers) || tp.lanes[0].leader != 2 {
		t.Errorf("leader %d after an older answer, want 2 still", tp.lanes[0].leader)
	}
	tp.older = tp.older.Add(-k.timing.metadata)
	if k.updateTopic(tp, before, brokers) || tp.lanes[0].leader != 1 {
		t.Errorf("leader %d after a lasting answer, want 1", tp.lanes[0].leader)
	}
}

// TestLeaderThatIsGone: a leader that the cluster does not name among its brokers
// is none, as a partition's error is, except where only a replica is missing.
func TestLeaderThatIsGone(t *testing.T) { virtual(t, testLeaderThatIsGone) }
func testLeaderThatIsGone(t *testing.T) {
	k := newRig(t, newCluster(t, kfake.NumBrokers(1)), nil).Kafka
	k.mu.Lock()
	defer k.mu.Unlock()
	tp := &topic{name: "t"}
	incomplete := k.updateTopic(tp, []metadata.ResponsePartition{
		{PartitionIndex: 4, LeaderID: 1},
		{PartitionIndex: 0, LeaderID: 1},
		{PartitionIndex: 1, LeaderID: 2},
		{PartitionIndex: 2, LeaderID: -1, ErrorCode: int16(kafka.LeaderNotAvailable)},
		{PartitionIndex: 3, LeaderID: 1, ErrorCode: int16(kafka.ReplicaNotAvailable)},
	}, []metadata.ResponseBroker{{NodeID: 1, Host: "h"}})
	var got []int32
	for _, l := range tp.lanes {
		got = append(got, l.leader)
	}
	if want := []int32{1, -1, -1, 1, 1}; !incomplete || !slices.Equal(got, want) {
		t.Errorf("leaders %v, incomplete %v, want %v and true", got, incomplete, want)
	}
}

// metadataAnswer names the brokers at these addresses, and topic t with these partitions.
func metadataAnswer(req kmsg.Request, addrs []string, partitions ...kmsg.MetadataResponseTopicPartition) *kmsg.MetadataResponse {
	resp := req.ResponseKind().(*kmsg.MetadataResponse)
	id := "kfake"
	resp.ClusterID = &id
	for i, addr := range addrs {
		host, port, _ := strings.Cut(addr, ":")
		n, _ := strconv.Atoi(port)
		b := kmsg.NewMetadataResponseBroker()
		b.NodeID, b.Host, b.Port = int32(i), host, int32(n)
		resp.Brokers = append(resp.Brokers, b)
	}
	name := "t"
	tp := kmsg.NewMetadataResponseTopic()
	tp.Topic, tp.Partitions = &name, partitions
	resp.Topics = append(resp.Topics, tp)
	return resp
}

// withoutLeader lets the cluster say that partition 1 of topic t has no leader, until mended
// is true.
func withoutLeader(c *kfake.Cluster, mended *atomic.Bool) {
	leader, addrs := c.LeaderFor("t", 0), c.ListenAddrs()
	c.ControlKey(int16(kmsg.Metadata), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		if mended.Load() {
			return nil, nil, false
		}
		led, leaderless := kmsg.NewMetadataResponseTopicPartition(), kmsg.NewMetadataResponseTopicPartition()
		led.Leader = leader
		leaderless.Partition, leaderless.Leader, leaderless.ErrorCode, leaderless.Replicas = 1, -1, kerr.LeaderNotAvailable.Code, []int32{7}
		return metadataAnswer(req, addrs, led, leaderless), nil, true
	})
}

// TestCutOffBroker: the only configured broker is cut off from the others. It names itself as the leader of a partition
// that another one leads by now, and does not know a new topic. So another broker is asked.
func TestCutOffBroker(t *testing.T) { virtual(t, testCutOffBroker) }
func testCutOffBroker(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(2), kfake.SeedTopics(1, "t", "new"))
	for _, topic := range []string{"t", "new"} {
		must.OK(t, c.MoveTopicPartition(topic, 0, 1))
	}
	addrs := c.ListenAddrs()
	var mended atomic.Bool
	c.ControlKey(int16(kmsg.Metadata), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		if mended.Load() || c.CurrentNode() != 0 {
			return nil, nil, false
		}
		before := kmsg.NewMetadataResponseTopicPartition()
		before.Leader, before.LeaderEpoch = 0, 0
		return metadataAnswer(req, addrs, before), nil, true
	})
	r := newRig(t, c, func(o *Options) { o.Brokers = addrs[:1] })
	r.timing.elsewhere = 20 * time.Millisecond
	r.start(t)
	r.send(t, "t", 0, "k")
	r.send(t, "new", 0, "k")
	r.drained(t)
	mended.Store(true)
	r.check(t, "t", "new")
}

func TestLeaderlessPartitionHolds(t *testing.T) { virtual(t, testLeaderlessPartitionHolds) }
func testLeaderlessPartitionHolds(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(2), kfake.SeedTopics(2, "t"))
	var mended atomic.Bool
	withoutLeader(c, &mended)
	r := newRig(t, c, nil).start(t)
	r.send(t, "t", 0, "k")
	r.send(t, "t", 1, "k")
	h := r.holdOf(t, "t", 1, "LEADER_NOT_AVAILABLE")
	if h.Class != Passing || !strings.Contains(hintOf(h), "start broker 7") {
		t.Errorf("class %v, hint %q; want passing, and the broker that has it", h.Class, hintOf(h))
	}
	r.until(t, "the led partition flows", func() bool { return r.ackedTotal() == 1 })
	mended.Store(true)
	r.drained(t)
	r.check(t, "t")
}

// TestToLeader: a broker that runs need not be started.
func TestToLeader(t *testing.T) {
	t.Parallel()
	running := []metadata.ResponseBroker{{NodeID: 1}, {NodeID: 2}}
	for want, replicas := range map[string][]int32{
		"unless a broker is stopping or starting, check the disk of broker 1:": {1},
		"start broker 3:":             {1, 3},
		"start brokers 3, 4:":         {3, 4},
		"start the broker that leads": nil,
	} {
		if hint := client.LeaderHint(replicas, running); !strings.HasPrefix(hint.String(), want) {
			t.Errorf("replicas %v: %q, want %q", replicas, hint, want)
		}
	}
}

func hintOf(h Hold) string {
	e, _ := errors.AsType[*client.Error](h.Err)
	return problem.Hint(e)
}

// TestTopicThatCannotBeMade: it is missing all the same, and the hint is about the right.
func TestTopicThatCannotBeMade(t *testing.T) { virtual(t, testTopicThatCannotBeMade) }
func testTopicThatCannotBeMade(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1))
	c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.CreateTopics}, Topic: "t", Err: kerr.TopicAuthorizationFailed, Count: 1000})
	r := newRig(t, c, func(o *Options) { o.Topics.Create = true }).start(t)
	r.send(t, "t", ByKey, "k")
	h := r.holdOf(t, "t", -1, "UNKNOWN_TOPIC_OR_PARTITION")
	if h.Class != Permanent || !strings.Contains(hintOf(h), "grant CREATE on the topic") {
		t.Errorf("class %v, hint %q", h.Class, hintOf(h))
	}
	must.OK(t, c.CreateTopic("t", 1, nil))
	r.drained(t)
}

// TestLaterRecordsKeepTheRefusal: also a record that comes after its topic was set aside says why that cannot be made.
func TestLaterRecordsKeepTheRefusal(t *testing.T) { virtual(t, testLaterRecordsKeepTheRefusal) }
func testLaterRecordsKeepTheRefusal(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "other"))
	c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.CreateTopics}, Topic: "t", Err: kerr.InvalidTopicException, Count: -1})
	var q kept
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery, o.Topics.Create = true, true }).start(t)
	must.OK(t, r.Recover(r.ctx, Recovery{Quarantine: given(Quarantine{Keep: q.keep, TopicAfter: aMoment})}))
	r.send(t, "other", ByKey, "k")
	r.drained(t)
	for i := range 2 {
		r.send(t, "t", ByKey, "k")
		r.until(t, "the record set aside", func() bool { return len(q.values()) > i })
		if detail := q.list[i].Refusal.String(); !q.list[i].Refusal.Is(stored.TopicNotCreated) {
			t.Errorf("record %d: detail %q", i, detail)
		}
	}
}

// TestTopicBeingDeleted: while a broker is away, a cluster with ZooKeeper does not end the deletion of a topic. It
// says that the topic does not exist, and that it cannot be made because it does. Its events are set aside like
// those of any missing topic, and it is made when the cluster has done with the old one.
func TestTopicBeingDeleted(t *testing.T) { virtual(t, testTopicBeingDeleted) }
func testTopicBeingDeleted(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "other"))
	deleting := c.Fault(
		kfake.Fault{Keys: []kmsg.Key{kmsg.Metadata}, Topic: "t", Err: kerr.UnknownTopicOrPartition, Count: -1},
		kfake.Fault{Keys: []kmsg.Key{kmsg.CreateTopics}, Topic: "t", Err: kerr.TopicAlreadyExists, Count: -1},
	)
	var q kept
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery, o.Topics.Create = true, true }).start(t)
	must.OK(t, r.Recover(r.ctx, Recovery{Quarantine: given(Quarantine{Keep: q.keep, TopicAfter: aMoment})}))
	r.send(t, "other", ByKey, "k")
	r.until(t, "the other topic", func() bool { return r.ackedTotal() == 1 })
	r.send(t, "t", ByKey, "k")
	if h := r.holdOf(t, "t", -1, "UNKNOWN_TOPIC_OR_PARTITION"); !strings.HasPrefix(hintOf(h), "if this persists, start the brokers that are down") {
		t.Errorf("hint %q", hintOf(h))
	}
	r.until(t, "the record set aside", func() bool { return len(q.values()) == 1 })
	deleting.Remove()
	r.until(t, "the topic", func() bool { return r.TopicUsable("t") })
}

// TestNewTopicIsNotKnownYet: a broker that has just started says more than once that a new topic does not exist. That is
// no hold, and no reason to look for brokers that are away.
func TestNewTopicIsNotKnownYet(t *testing.T) { virtual(t, testNewTopicIsNotKnownYet) }
func testNewTopicIsNotKnownYet(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Metadata}, Topic: "t", Err: kerr.UnknownTopicOrPartition, Count: -1})
	r := newRig(t, c, func(o *Options) { o.Topics.Create = true })
	r.timing.metadata = time.Hour
	r.start(t).send(t, "t", ByKey, "k")
	r.until(t, "three tries", func() bool {
		r.Kafka.mu.Lock()
		defer r.Kafka.mu.Unlock()
		return r.topics["t"] != nil && r.topics["t"].tries >= 3
	})
	if holds := r.Status().Holds; len(holds) > 0 {
		t.Errorf("held: %v", holds[0].Err)
	}
}

// TestBrokersElsewhere: the cluster answers, and names an address at which no broker listens.
func TestBrokersElsewhere(t *testing.T) { virtual(t, testBrokersElsewhere) }
func testBrokersElsewhere(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	c.ControlKey(int16(kmsg.Metadata), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := req.ResponseKind().(*kmsg.MetadataResponse)
		b := kmsg.NewMetadataResponseBroker()
		b.Host, b.Port = "127.0.0.1", 1
		resp.Brokers = append(resp.Brokers, b)
		for _, asked := range req.(*kmsg.MetadataRequest).Topics {
			tp := kmsg.NewMetadataResponseTopic()
			tp.Topic, tp.Partitions = asked.Topic, []kmsg.MetadataResponseTopicPartition{kmsg.NewMetadataResponseTopicPartition()}
			resp.Topics = append(resp.Topics, tp)
		}
		return resp, nil, true
	})
	r := newRig(t, c, nil).start(t)
	r.send(t, "t", ByKey, "k")
	var h Hold
	r.until(t, "a hint that names the address", func() bool {
		h = r.holdOf(t, "t", 0, "connection_refused")
		return strings.Contains(hintOf(h), "at 127.0.0.1:1:") && strings.Contains(hintOf(h), "advertised.listeners")
	})
	if strings.Contains(h.Err.Error(), "Client") {
		t.Errorf("%q has a name out of the code", h.Err)
	}
	if _, err := r.GroupMembers(r.ctx, "id", 50*time.Millisecond); err == nil || r.ctx.Err() != nil {
		t.Errorf("the start waits for the members of a group: %v", err)
	}
}
