package sink

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/testkit/must"
)

// TestTailWaitsForEveryLeader: a leader that does not answer, while the others do,
// has not refused. To go on without it would send again what lies in its
// partitions.
func TestTailWaitsForEveryLeader(t *testing.T) { virtual(t, testTailWaitsForEveryLeader) }
func testTailWaitsForEveryLeader(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(2), kfake.SeedTopics(2, "t"))
	for p := range int32(2) {
		must.OK(t, c.MoveTopicPartition("t", p, p))
	}
	predecessor(t, c, 4)
	var refused atomic.Int32
	c.ControlKey(int16(kmsg.ListOffsets), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		if asked := req.(*kmsg.ListOffsetsRequest).Topics[0].Partitions[0].Partition; asked == 1 && refused.Add(1) <= 4 {
			return nil, errors.New("cut"), true
		}
		return nil, nil, false
	})
	after := recovered(t, c, 0)
	if refused.Load() < 4 {
		t.Fatalf("%d requests were cut: the test tests nothing", refused.Load())
	}
	after.sendAll(t, 4) // what the predecessor had sent
	after.nothingSent(t)
}

// sendAll sends n records to "t", alternately to two partitions.
func (r *rig) sendAll(t *testing.T, n int) {
	t.Helper()
	for range n {
		r.send(t, "t", int32(r.sent%2), "")
	}
}

// predecessor sends n records and ends.
func predecessor(t *testing.T, c *kfake.Cluster, n int) {
	t.Helper()
	before := newRig(t, c, nil).start(t)
	before.sendAll(t, n)
	before.drained(t)
	must.OK(t, before.stop())
}

// recovered is a sink that has read the tail of "t" from the offsets.
func recovered(t *testing.T, c *kfake.Cluster, offset int64) *rig {
	t.Helper()
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true })
	r.timing.protect.Total, r.timing.protectNew = time.Hour, time.Hour // longer than the test
	r.start(t)
	offsets := map[Partition]int64{{Topic: "t", Number: 0}: offset, {Topic: "t", Number: 1}: offset}
	must.OK(t, r.Recover(r.ctx, Recovery{TransactionalID: "walpost-test", Offsets: offsets}))
	if tail := r.Status().Protection.Tail; tail != "" {
		t.Errorf("protection is off: %s", tail)
	}
	return r
}

// nothingSent demands that what was submitted was found, and not sent again.
func (r *rig) nothingSent(t *testing.T) {
	t.Helper()
	r.until(t, "everything acked", func() bool { return r.ackedTotal() >= r.sent })
	r.counts.do(func() {
		if r.counts.acked != 0 {
			t.Errorf("%d records were sent again", r.counts.acked)
		}
	})
}

// TestTailOfNewLeader: a leader that was just elected may not know yet how far its
// followers are, and gives less than there is. To take that for a hole would send
// again what lies there.
func TestTailOfNewLeader(t *testing.T) { virtual(t, testTailOfNewLeader) }
func testTailOfNewLeader(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
	predecessor(t, c, 8)
	behind := showNothing(c, 6)
	after := recovered(t, c, 0)
	if behind.Load() < 6 {
		t.Fatalf("%d answers were empty: the test tests nothing", behind.Load())
	}
	after.sendAll(t, 8)
	after.nothingSent(t)
}

// showNothing lets a leader say so many times that it has no records.
func showNothing(c *kfake.Cluster, times int32) (said *atomic.Int32) {
	said = &atomic.Int32{}
	c.ControlKey(int16(kmsg.Fetch), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		if said.Add(1) > times {
			return nil, nil, false
		}
		ask := req.(*kmsg.FetchRequest)
		resp := ask.ResponseKind().(*kmsg.FetchResponse)
		topic := kmsg.NewFetchResponseTopic()
		topic.Topic, topic.TopicID = ask.Topics[0].Topic, ask.Topics[0].TopicID
		p := kmsg.NewFetchResponseTopicPartition()
		p.Partition, p.HighWatermark = ask.Topics[0].Partitions[0].Partition, 0
		topic.Partitions = append(topic.Partitions, p)
		resp.Topics = append(resp.Topics, topic)
		return resp, nil, true
	})
	return said
}

// TestTailOfTopicMadeAnew: the checkpoint's offsets are beyond the end of a topic
// that was created again since. What is there is read all the same.
func TestTailOfTopicMadeAnew(t *testing.T) { virtual(t, testTailOfTopicMadeAnew) }
func testTailOfTopicMadeAnew(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
	predecessor(t, c, 8)
	after := recovered(t, c, 1_000_000)
	after.sendAll(t, 8)
	after.nothingSent(t)
	if lost := after.Lost(after.ctx); len(lost) != 2 || lost[Partition{Topic: "t", Number: 0}] != 0 {
		t.Errorf("losses: %v", lost)
	}
}

// TestTailKnowsRecordOfNoPartition: a record that is in Kafka already comes again
// for a partition that does not exist.
func TestTailKnowsRecordOfNoPartition(t *testing.T) { virtual(t, testTailKnowsRecordOfNoPartition) }
func testTailKnowsRecordOfNoPartition(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
	predecessor(t, c, 2)
	after := recovered(t, c, 0)
	for range 2 {
		after.send(t, "t", 9, "")
	}
	after.nothingSent(t)
	after.send(t, "t", 9, "")
	after.until(t, "a hold", func() bool { return after.Status().HoldCount > 0 })
	if h := after.Status().Holds[0]; h.Partition != 9 || h.Reason != "no_such_partition" {
		t.Errorf("hold %+v, want partition 9, no_such_partition", h)
	}
}

// TestTailUnderQuota: a quota leaves answers empty, and nothing more is read on that
// connection for a while. That is no fault: what is there is found all the same.
func TestTailUnderQuota(t *testing.T) { virtual(t, testTailUnderQuota) }
func testTailUnderQuota(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
	predecessor(t, c, 8)
	left := throttle(c, 10, 5*time.Millisecond)
	after := recovered(t, c, 0)
	if left.Load() > 0 {
		t.Fatalf("%d answers more should have been empty: the test tests nothing", left.Load())
	}
	after.sendAll(t, 8)
	after.nothingSent(t)
}

// TestTailGivenUpUnderQuota: delivery does not wait for ever, and Status tells, also later:
// the next start will be the same.
func TestTailGivenUpUnderQuota(t *testing.T) { virtual(t, testTailGivenUpUnderQuota) }
func testTailGivenUpUnderQuota(t *testing.T) {
	for _, rest := range []time.Duration{5 * time.Millisecond, time.Hour} {
		c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
		predecessor(t, c, 8)
		throttle(c, 1<<30, rest)
		r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
		must.OK(t, r.Recover(r.ctx, Recovery{Offsets: map[Partition]int64{{Topic: "t", Number: 0}: 0, {Topic: "t", Number: 1}: 0}}))
		r.ReplayOver(1)
		if off := r.Status().Protection.Tail; !strings.Contains(off, "consumer_byte_rate") {
			t.Errorf("tail off: %q, want the quota", off)
		}
		r.sendAll(t, 8)
		r.drained(t)
	}
}

// throttle lets so many fetches be answered as a broker does for a quota.
func throttle(c *kfake.Cluster, n int32, rest time.Duration) (left *atomic.Int32) {
	left = &atomic.Int32{}
	left.Store(n)
	c.ControlKey(int16(kmsg.Fetch), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		if left.Add(-1) < 0 {
			return nil, nil, false
		}
		resp := req.ResponseKind().(*kmsg.FetchResponse)
		resp.ThrottleMillis = int32(rest.Milliseconds())
		return resp, nil, true
	})
	return left
}
