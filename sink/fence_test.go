package sink

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/testkit/must"
)

// takeOver starts a sink with the transactional id "id" that scans partition 0 of the topic "t" from its start.
func takeOver(t *testing.T, c *kfake.Cluster, plan Recovery) *rig {
	t.Helper()
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
	plan.TransactionalID = "id"
	plan.Offsets = map[Partition]int64{{Topic: "t"}: 0}
	must.OK(t, r.Recover(r.ctx, plan))
	return r
}

func TestStartWritesNothing(t *testing.T) { virtual(t, testStartWritesNothing) }
func testStartWritesNothing(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	first := takeOver(t, c, Recovery{}).Status()
	second := takeOver(t, c, Recovery{}).Status()
	if end := c.PartitionInfo("t", 0).HighWatermark; end != 0 {
		t.Errorf("two starts have taken %d offsets", end)
	}
	if second.Protection.Fence != "" || second.Producer.ID != first.Producer.ID || second.Producer.Epoch <= first.Producer.Epoch {
		t.Errorf("producer %v follows %v; fence off: %q", second.Producer, first.Producer, second.Protection.Fence)
	}
}

// TestFenceWaitsForAnOpenTransaction: the coordinator first aborts a transaction that is open under the id.
func TestFenceWaitsForAnOpenTransaction(t *testing.T) {
	virtual(t, testFenceWaitsForAnOpenTransaction)
}
func testFenceWaitsForAnOpenTransaction(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	aborting := c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.InitProducerID}, Err: kerr.ConcurrentTransactions, Count: 3})
	if off := takeOver(t, c, Recovery{}).Status().Protection.Fence; off != "" || aborting.Hits() != 3 {
		t.Errorf("after %d refusals, the fence is off: %q", aborting.Hits(), off)
	}
}

// TestNoFenceWithoutEndTxn: with such a broker, the sink sends only what ordinary clients send.
func TestNoFenceWithoutEndTxn(t *testing.T) { virtual(t, testNoFenceWithoutEndTxn) }
func testNoFenceWithoutEndTxn(t *testing.T) {
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(int16(kmsg.EndTxn), -1)
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"), kfake.MaxVersions(versions))
	c.ControlKey(int16(kmsg.InitProducerID), func(req kmsg.Request) (kmsg.Response, error, bool) {
		if req.(*kmsg.InitProducerIDRequest).TransactionalID != nil {
			t.Error("the sink uses its transactional id")
		}
		return nil, nil, false
	})
	c.ControlKey(int16(kmsg.ListOffsets), func(req kmsg.Request) (kmsg.Response, error, bool) {
		if id := req.(*kmsg.ListOffsetsRequest).ReplicaID; id != -1 {
			t.Errorf("the sink lists offsets as replica %d", id)
		}
		return nil, nil, false
	})
	r := takeOver(t, c, Recovery{})
	r.send(t, "t", 0, "k")
	r.drained(t)
	if off := r.Status().Protection.Fence; off == "" || client.IsFenceFault(off) {
		t.Errorf("fence off: %q, want a reason that is no fault", off)
	}
}

// TestI2RepeatedKeyIsSentAgain: a relay was killed while it repeated its predecessor's late events of the key "a".
func TestI2RepeatedKeyIsSentAgain(t *testing.T) { virtual(t, testI2RepeatedKeyIsSentAgain) }
func testI2RepeatedKeyIsSentAgain(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	a1, a2, a3, b := event("1", "a", "v", 1), event("2", "a", "v", 2), event("3", "a", "v", 3), event("4", "b", "v", 4)
	plan := Recovery{Producers: []Producer{ran(t, c, a1, a2, a3, b), ran(t, c, a1)}}

	// The quarantine asks in three ways.
	for _, rows := range []bool{false, true} {
		r := takeOver(t, c, Recovery{Producers: plan.Producers, Rows: rows})
		if r.HasDigest(Digest(a2)) || r.DeliveredDigest(Digest(a2)) || r.Delivered(a3) || !r.Delivered(b) {
			t.Errorf("rows %t: only the event of the other key may count as delivered", rows)
		}
		must.OK(t, r.stop())
	}
	// The repeated event itself is confirmed, and does not come again.
	want(t, again(t, c, plan, a2, a3, b), "2=v", "3=v")
}

// hideRecords makes the high watermark of the topic "t" stay at zero while hidden is set.
func hideRecords(c *kfake.Cluster, hidden *atomic.Bool) {
	c.ControlKey(int16(kmsg.ListOffsets), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		if req.(*kmsg.ListOffsetsRequest).ReplicaID != -1 || !hidden.Load() {
			return nil, nil, false
		}
		resp := req.ResponseKind().(*kmsg.ListOffsetsResponse)
		resp.Topics = []kmsg.ListOffsetsResponseTopic{{Topic: "t", Partitions: []kmsg.ListOffsetsResponseTopicPartition{{}}}}
		return resp, nil, true
	})
}

// TestScanWaitsForReplicas: the leader has stored a predecessor's last batch, and a follower lags.
func TestScanWaitsForReplicas(t *testing.T) { virtual(t, testScanWaitsForReplicas) }
func testScanWaitsForReplicas(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	last := event("1", "a", "v", 1)
	plan := Recovery{Producers: []Producer{ran(t, c, last)}}
	var hidden atomic.Bool
	hidden.Store(true)
	hideRecords(c, &hidden)
	time.AfterFunc(fastTiming().protect.Total/2, func() { hidden.Store(false) })
	r := takeOver(t, c, plan)
	if off := r.Status().Protection.Tail; !r.HasDigest(Digest(last)) || off != "" {
		t.Errorf("the scan has missed the batch, or is incomplete: %q", off)
	}
}

// TestI10ReplicasStayBehind: the wait has an end, and the next start learns of it.
func TestI10ReplicasStayBehind(t *testing.T) { virtual(t, testI10ReplicasStayBehind) }
func testI10ReplicasStayBehind(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	ran(t, c, event("1", "a", "v", 1))
	var hidden atomic.Bool
	hidden.Store(true)
	hideRecords(c, &hidden)
	r := takeOver(t, c, Recovery{Register: func(context.Context, map[Partition]int64) error { return nil }})
	if p := r.Status().Protection; p.Tail == "" || !p.NoLeader || p.Fence != "" {
		t.Errorf("protection: %+v", p)
	}
}
