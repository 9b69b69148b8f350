package sink

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestFenceComesBack: without a transaction coordinator records flow, and Status says
// what is missing. When there is one, the sink takes its transactional id while it runs.
func TestFenceComesBack(t *testing.T) { virtual(t, testFenceComesBack) }
func testFenceComesBack(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
	var mended, holds atomic.Bool
	var asked atomic.Int32
	c.ControlKey(int16(kmsg.InitProducerID), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		if req.(*kmsg.InitProducerIDRequest).TransactionalID == nil || mended.Load() {
			return nil, nil, false
		}
		asked.Add(1)
		resp := req.ResponseKind().(*kmsg.InitProducerIDResponse)
		resp.ErrorCode = int16(kafka.GroupCoordinatorNotAvailable)
		return resp, nil, true
	})
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
	err := r.Recover(r.ctx, Recovery{TransactionalID: "id", Offsets: map[Partition]int64{{Topic: "t", Number: 0}: 0, {Topic: "t", Number: 1}: 0}, Holds: holds.Load})
	must.OK(t, err)
	r.sendAll(t, 10)
	r.drained(t)
	if off := r.Status().Protection.Fence; off == "" {
		t.Error("nobody is told that there is no fence")
	}
	before := asked.Load()
	holds.Store(true) // until then the id may be another relay's
	r.until(t, "another try", func() bool { return asked.Load() > before })
	mended.Store(true)
	r.until(t, "the fence", func() bool { return r.Status().Protection.Fence == "" })
	r.sendAll(t, 10)
	r.drained(t)
	r.check(t, "t")
}

// TestFenceLostWhileRunning: a lane needs a new epoch when the coordinator is gone. The
// sink goes on with a producer of another id, and comes back to its own.
func TestFenceLostWhileRunning(t *testing.T) { virtual(t, testFenceLostWhileRunning) }
func testFenceLostWhileRunning(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
	var gone atomic.Bool
	c.ControlKey(int16(kmsg.InitProducerID), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		if req.(*kmsg.InitProducerIDRequest).TransactionalID == nil || !gone.Load() {
			return nil, nil, false
		}
		resp := req.ResponseKind().(*kmsg.InitProducerIDResponse)
		resp.ErrorCode = int16(kafka.GroupCoordinatorNotAvailable)
		return resp, nil, true
	})
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
	must.OK(t, r.Recover(r.ctx, Recovery{TransactionalID: "id", Offsets: map[Partition]int64{{Topic: "t", Number: 0}: 0, {Topic: "t", Number: 1}: 0}}))
	r.sendAll(t, 10)
	r.drained(t)
	gone.Store(true)
	c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Topic: "t", Err: kerr.OutOfOrderSequenceNumber, Count: 1})
	r.sendAll(t, 10)
	r.drained(t)
	if off := r.Status().Protection.Fence; off == "" {
		t.Error("nobody is told that there is no fence")
	}
	gone.Store(false)
	r.until(t, "the fence", func() bool { return r.Status().Protection.Fence == "" })
	r.sendAll(t, 10)
	r.drained(t)
	r.check(t, "t")
}

// refuseIDs makes the cluster refuse every transactional id.
func refuseIDs(c *kfake.Cluster, why kafka.Error) {
	c.ControlKey(int16(kmsg.InitProducerID), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		if req.(*kmsg.InitProducerIDRequest).TransactionalID == nil {
			return nil, nil, false
		}
		resp := req.ResponseKind().(*kmsg.InitProducerIDResponse)
		resp.ErrorCode = int16(why)
		return resp, nil, true
	})
}

// TestI10UnknownAnswerOfTheCoordinator: the long pause after an unknown error ends when the time for the fence does.
func TestI10UnknownAnswerOfTheCoordinator(t *testing.T) {
	virtual(t, testI10UnknownAnswerOfTheCoordinator)
}
func testI10UnknownAnswerOfTheCoordinator(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
	refuseIDs(c, kafka.Unknown)
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true })
	r.timing.PermanentMin, r.timing.PermanentMax = time.Hour, time.Hour // longer than the test
	r.start(t)
	must.OK(t, r.Recover(r.ctx, Recovery{TransactionalID: "id", Offsets: map[Partition]int64{{Topic: "t", Number: 0}: 0}}))
	if r.Status().Protection.Fence == "" {
		t.Error("the status does not say that the fence is off")
	}
}

// TestWaitForTheFenceIsSaid: while the coordinator refuses, the status says that the wait has an end.
func TestWaitForTheFenceIsSaid(t *testing.T) { virtual(t, testWaitForTheFenceIsSaid) }
func testWaitForTheFenceIsSaid(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	refuseIDs(c, kafka.Unknown)
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true })
	r.timing.protect.Total = time.Hour
	r.start(t)
	ctx, cancel := context.WithCancel(r.ctx)
	ended := make(chan error)
	go func() { ended <- r.Recover(ctx, Recovery{TransactionalID: "id"}) }()
	if hint := hintOf(r.holdOf(t, "", -1, "KAFKA_ERROR_-1")); !strings.Contains(hint, "without fencing") {
		t.Errorf("hint %q", hint)
	}
	cancel()
	<-ended
}

// TestShortTransactions: brokers that allow only short transactions give a fence.
func TestShortTransactions(t *testing.T) { virtual(t, testShortTransactions) }
func testShortTransactions(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"), kfake.BrokerConfigs(map[string]string{"transaction.max.timeout.ms": "5000"}))
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true })
	r.timing.protect.Total = time.Hour // longer than the test
	r.start(t)
	must.OK(t, r.Recover(r.ctx, Recovery{TransactionalID: "id", Offsets: map[Partition]int64{{Topic: "t", Number: 0}: 0}}))
	if off := r.Status().Protection.Fence; off != "" {
		t.Errorf("fence off: %s", off)
	}
}

// TestWaitedInVain: what the last start has waited for in vain is asked for, and not waited
// for as long.
func TestWaitedInVain(t *testing.T) { virtual(t, testWaitedInVain) }
func testWaitedInVain(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(2), kfake.SeedTopics(2, "t"))
	refuseIDs(c, kafka.GroupCoordinatorNotAvailable)
	var never atomic.Bool
	withoutLeader(c, &never)
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true })
	r.timing.protect.Total, r.timing.protectNew = time.Hour, time.Hour // longer than the test
	r.start(t)
	plan := Recovery{TransactionalID: "id", Offsets: map[Partition]int64{{Topic: "t", Number: 0}: 0, {Topic: "t", Number: 1}: 0}}
	plan.InVain.Coordinator, plan.InVain.Leader = true, true
	must.OK(t, r.Recover(r.ctx, plan))
	if p := r.Status().Protection; !p.NoCoordinator || !p.NoLeader {
		t.Errorf("the next start is not told: %+v", p)
	}
}

// TestSharedPatience: a start that has waited for one kind of coordinator waits less for the
// other.
func TestSharedPatience(t *testing.T) { virtual(t, testSharedPatience) }
func testSharedPatience(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	c.ControlKey(int16(kmsg.DescribeGroups), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := req.ResponseKind().(*kmsg.DescribeGroupsResponse)
		resp.Groups = append(resp.Groups, kmsg.NewDescribeGroupsResponseGroup())
		resp.Groups[0].ErrorCode = int16(kafka.GroupCoordinatorNotAvailable)
		return resp, nil, true
	})
	refuseIDs(c, kafka.GroupCoordinatorNotAvailable)
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true })
	r.start(t)
	r.until(t, "the cluster", func() bool { return !r.Status().LastContact.IsZero() })
	if _, err := r.GroupMembers(r.ctx, "id", 50*time.Millisecond); !errors.Is(err, kafka.GroupCoordinatorNotAvailable) {
		t.Fatalf("members: %v", err)
	}
	r.dedup.SetStartupSpent(r.dedup.StartupSpent() + time.Hour) // as if it had taken that long
	r.timing.protect.Total = time.Hour
	must.OK(t, r.Recover(r.ctx, Recovery{TransactionalID: "id"}))
}

// TestOneLimitForAll: a partition has no leader, the last transaction does not end, and the end
// of another partition is not known. A start waits for all of them together as long as for one.
func TestOneLimitForAll(t *testing.T) { virtual(t, testOneLimitForAll) }
func testOneLimitForAll(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(2), kfake.SeedTopics(2, "t"))
	refuseIDs(c, kafka.ConcurrentTransactions)
	c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.ListOffsets}, Topic: "t", Err: kerr.OffsetNotAvailable, Count: -1})
	var never atomic.Bool
	withoutLeader(c, &never)
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true })
	r.start(t)
	r.until(t, "the cluster", func() bool { return !r.Status().LastContact.IsZero() })
	r.timing.protect.Total = time.Hour // longer than the test
	r.Kafka.mu.Lock()
	r.dedup.SetStartupSpent(time.Hour) // on what was asked for before
	r.Kafka.mu.Unlock()
	must.OK(t, r.Recover(r.ctx, Recovery{TransactionalID: "id", Offsets: map[Partition]int64{{Topic: "t", Number: 0}: 0, {Topic: "t", Number: 1}: 0}}))
	if p := r.Status().Protection; p.Fence == "" || !strings.HasPrefix(p.Tail, "2 partitions") {
		t.Errorf("what is off: %+v", p)
	}
}

// TestToCoordinator: what is wrong with its topic decides what brings a coordinator back.
func TestToCoordinator(t *testing.T) {
	t.Parallel()
	type partition struct {
		leader        int32
		replicas, isr []int32
	}
	for name, test := range map[string]struct {
		code       int16
		partitions []partition
		want       string
	}{
		"never made":      {3, nil, "set the.setting to 1 and restart"},
		"may not be seen": {29, nil, "set the.setting to 1 and restart the brokers if there are fewer than three; otherwise start the brokers"},
		"lost":            {0, []partition{{-1, []int32{4}, []int32{4}}, {0, []int32{0}, []int32{0}}}, "have no leader: start broker 4"},
		"lacks replicas":  {0, []partition{{0, []int32{0, 5, 4}, []int32{0}}}, "start brokers 4, 5, or lower min.insync.replicas"},
	} {
		runVirtual(t, name, func(t *testing.T) {
			c := newCluster(t, kfake.NumBrokers(1))
			r := newRig(t, c, nil).start(t)
			r.until(t, "the cluster", func() bool { return !r.Status().LastContact.IsZero() })
			c.ControlKey(int16(kmsg.Metadata), func(req kmsg.Request) (kmsg.Response, error, bool) {
				if len(req.(*kmsg.MetadataRequest).Topics) == 0 {
					c.KeepControl()
					return nil, nil, false
				}
				c.KeepControl()
				resp := req.ResponseKind().(*kmsg.MetadataResponse)
				resp.Brokers = append(resp.Brokers, kmsg.NewMetadataResponseBroker())
				topic := kmsg.NewMetadataResponseTopic()
				topic.Topic, topic.ErrorCode = req.(*kmsg.MetadataRequest).Topics[0].Topic, test.code
				for i, p := range test.partitions {
					part := kmsg.NewMetadataResponseTopicPartition()
					part.Partition, part.Leader, part.Replicas, part.ISR = int32(i), p.leader, p.replicas, p.isr
					topic.Partitions = append(topic.Partitions, part)
				}
				resp.Topics = append(resp.Topics, topic)
				return resp, nil, true
			})
			if hint := r.client.CoordinatorHint(r.ctx, client.TransactionTopic, "the.setting"); !strings.Contains(hint, test.want) {
				t.Errorf("%q, want something of %q", hint, test.want)
			}
		})
	}
}

// TestRenewedEpoch: keeping the transactional id alive raises the epoch. A broker that takes
// only the newest one gets it, and the relay is not told that another has taken over.
func TestRenewedEpoch(t *testing.T) { virtual(t, testRenewedEpoch) }
func testRenewedEpoch(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true })
	r.timing.renewFirst, r.timing.renewMost = 20*time.Millisecond, 20*time.Millisecond
	r.start(t)
	must.OK(t, r.Recover(r.ctx, Recovery{TransactionalID: "id", Offsets: map[Partition]int64{{Topic: "t", Number: 0}: 0, {Topic: "t", Number: 1}: 0}}))
	for range 3 {
		r.until(t, "a renewal", func() bool {
			r.Kafka.mu.Lock()
			defer r.Kafka.mu.Unlock()
			return r.session.owned.epoch > r.session.current.epoch
		})
		r.sendAll(t, 10)
		r.drained(t)
	}
	if r.counts.failures(renewedEpoch.Reason) == 0 {
		t.Error("the broker takes older epochs: this test shows nothing")
	}
	r.check(t, "t")
}

// TestNoRenewalDuringTheFence: a relay takes its id again, as before it fills a gap. A renewal with its older epoch would break
// that fence off, and the relay would end as if it had a successor.
func TestNoRenewalDuringTheFence(t *testing.T) { virtual(t, testNoRenewalDuringTheFence) }
func testNoRenewalDuringTheFence(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
	r := owner(t, c)
	var asked atomic.Int32
	c.ControlKey(int16(kmsg.EndTxn), func(kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		asked.Add(1)
		return nil, nil, false
	})
	must.OK(t, r.Recover(r.ctx, Recovery{TransactionalID: "id", RegisterProducers: func(ctx context.Context, _ []Producer) error {
		_, err := r.session.renew(ctx)
		return err
	}}))
	if asked.Load() > 0 {
		t.Error("the relay has asked in the name of its older epoch")
	}
}
