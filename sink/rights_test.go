package sink

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/testkit/must"
)

// TestRightsTakenAway: the rights that the next start needs are taken away while the sink runs.
// Status says so, and everything flows.
func TestRightsTakenAway(t *testing.T) { virtual(t, testRightsTakenAway) }
func testRightsTakenAway(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
	var taken atomic.Bool
	c.ControlKey(int16(kmsg.EndTxn), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		if !taken.Load() {
			return nil, nil, false
		}
		resp := req.ResponseKind().(*kmsg.EndTxnResponse)
		resp.ErrorCode = int16(kafka.TransactionalIDAuthorizationFailed)
		return resp, nil, true
	})
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true })
	r.timing.rights = 10 * time.Millisecond
	r.start(t)
	must.OK(t, r.Recover(r.ctx, Recovery{TransactionalID: "id", Offsets: map[Partition]int64{{Topic: "t", Number: 0}: 0, {Topic: "t", Number: 1}: 0}}))
	r.sendAll(t, 10)
	r.drained(t)
	if p := r.Status().Protection; p != (Protection{}) {
		t.Fatalf("off before anything was taken away: %+v", p)
	}
	taken.Store(true)
	read := c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Fetch}, Topic: "t", Err: kerr.TopicAuthorizationFailed, Count: -1})
	r.until(t, "what is off", func() bool {
		p := r.Status().Protection
		return strings.Contains(p.Fence, "grant WRITE on the TransactionalId id") && strings.Contains(p.Tail, "grant READ on the topics")
	})
	r.sendAll(t, 10)
	r.drained(t)
	taken.Store(false)
	read.Remove()
	r.until(t, "the protections", func() bool { return r.Status().Protection == Protection{} })
	r.check(t, "t")
}

// TestGrantReachesAllPartitions: when one partition takes records again, the topic's others do not wait until their pauses end.
func TestGrantReachesAllPartitions(t *testing.T) { virtual(t, testGrantReachesAllPartitions) }
func testGrantReachesAllPartitions(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
	r := newRig(t, c, nil)
	r.timing.PermanentMin, r.timing.PermanentMax = time.Hour, time.Hour // longer than the test
	r.start(t)
	for partition := range int32(2) {
		c.Fault(kfake.Fault{Keys: produceKey, Topic: "t", Partitions: []int32{partition}, Err: kerr.TopicAuthorizationFailed, Count: 1})
		r.send(t, "t", partition, "key")
		r.holdOf(t, "t", partition, "TOPIC_AUTHORIZATION_FAILED")
	}
	r.Kafka.mu.Lock()
	r.topics["t"].lanes[0].due = time.Now()
	r.Kafka.mu.Unlock()
	signal(r.retries.wake)
	r.drained(t)
	r.check(t, "t")
}
