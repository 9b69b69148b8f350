package sink

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/testkit/must"
)

// TestForgedEpoch: another client that may write to the topic has used our producer id with a high epoch.
// So the partition takes nothing more from this id. No other relay has taken over, so the sink goes on with
// another producer id.
func TestForgedEpoch(t *testing.T) { virtual(t, testForgedEpoch) }
func testForgedEpoch(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
	must.OK(t, r.Recover(r.ctx, Recovery{TransactionalID: "id", Offsets: map[Partition]int64{{Topic: "t", Number: 0}: 0, {Topic: "t", Number: 1}: 0}}))
	r.sendAll(t, 10)
	r.drained(t)
	r.Kafka.mu.Lock()
	ours := r.session.current.id
	r.Kafka.mu.Unlock()
	var refused atomic.Int32
	c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Topic: "t", Err: kerr.InvalidProducerEpoch, Count: -1, When: func(req kmsg.Request) bool {
		if batches(req)[0].ProducerID != ours {
			return false
		}
		refused.Add(1)
		return true
	}})
	for range 3 {
		r.sendAll(t, 10)
		r.drained(t)
	}
	r.check(t, "t")
	if off := r.Status().Protection.Fence; refused.Load() == 0 || !strings.Contains(off, "producer id") {
		t.Errorf("%d refusals, fence off: %q", refused.Load(), off)
	}
}
