package sink

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestSlowAnswers: a broker that always needs longer than it is given gets more time.
func TestSlowAnswers(t *testing.T) { virtual(t, testSlowAnswers) }
func testSlowAnswers(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"), kfake.SleepOutOfOrder())
	c.ControlKey(int16(kmsg.Produce), func(kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		c.SleepControl(func() { <-time.After(300 * time.Millisecond) })
		return nil, nil, false
	})
	r := newRig(t, c, func(o *Options) { o.RequestTimeout = 100 * time.Millisecond }).start(t)
	r.sendAll(t, 10)
	r.drained(t)
	r.check(t, "t")
}

// TestTailOfASlowBroker: each response comes within the most that a broker is given, and those of one step together do not.
// The tries that the limit needs to grow take longer than a protection may fail.
func TestTailOfASlowBroker(t *testing.T) { virtual(t, testTailOfASlowBroker) }
func testTailOfASlowBroker(t *testing.T) {
	const configured = 100 * time.Millisecond
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"), kfake.SleepOutOfOrder())
	predecessor(t, c, 4)
	c.ControlKey(int16(kmsg.ListOffsets), func(kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		c.SleepControl(func() { <-time.After(client.TimeoutGrowth*configured/2 + configured/2) })
		return nil, nil, false
	})
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery, o.RequestTimeout = true, configured })
	r.client.Timeout.NoteIfSlow(2 * configured)
	r.start(t)
	must.OK(t, r.Recover(r.ctx, Recovery{Offsets: map[Partition]int64{{Topic: "t", Number: 0}: 0, {Topic: "t", Number: 1}: 0}}))
	if tail := r.Status().Protection.Tail; tail != "" {
		t.Errorf("protection is off: %s", tail)
	}
	r.sendAll(t, 4)
	r.nothingSent(t)
}
