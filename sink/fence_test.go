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

// TestTopicRefusesFence: the sink names the topic and publishes at once. It fences when the refusal ends.
func TestTopicRefusesFence(t *testing.T) { virtual(t, testTopicRefusesFence) }
func testTopicRefusesFence(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t", "classic", "cheap"))
	var accepts atomic.Bool
	var refusals atomic.Int32
	c.ControlKey(int16(kmsg.AddPartitionsToTxn), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		if accepts.Load() {
			return nil, nil, false
		}
		refusals.Add(1)
		resp := req.ResponseKind().(*kmsg.AddPartitionsToTxnResponse)
		for _, topic := range req.(*kmsg.AddPartitionsToTxnRequest).Topics {
			code := kerr.OperationNotAttempted.Code
			if topic.Topic == "cheap" {
				code = kerr.InvalidTopicException.Code
			}
			answer := kmsg.AddPartitionsToTxnResponseTopic{Topic: topic.Topic}
			for _, p := range topic.Partitions {
				answer.Partitions = append(answer.Partitions, kmsg.AddPartitionsToTxnResponseTopicPartition{Partition: p, ErrorCode: code})
			}
			resp.Topics = append(resp.Topics, answer)
		}
		return resp, nil, true
	})
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
	offsets := map[Partition]int64{{Topic: "classic", Number: 0}: 0, {Topic: "cheap", Number: 0}: 0, {Topic: "cheap", Number: 1}: 0}
	must.OK(t, r.Recover(r.ctx, Recovery{TransactionalID: "id", Offsets: offsets, Holds: accepts.Load}))
	if n := refusals.Load(); n != 1 {
		t.Errorf("the start waited for %d refusals, want 1", n)
	}
	r.sendAll(t, 10)
	r.drained(t)
	r.check(t, "t")
	if off := r.Status().Protection.Fence; strings.Count(off, "cheap") != 1 || strings.Contains(off, "classic") {
		t.Errorf("want only the refusing topic in %q", off)
	}
	accepts.Store(true)
	r.until(t, "the fence", func() bool { return r.Status().Protection.Fence == "" })
}
