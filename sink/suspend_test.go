package sink

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/testkit/must"
)

// TestI2SuspendedSinkStartsNoRequest: that includes a retry, and a request whose connection is still being opened. It then
// goes on with the same producer.
func TestI2SuspendedSinkStartsNoRequest(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"retry", "connecting", "silence"} {
		runVirtual(t, name, func(t *testing.T) {
			c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
			var dialDelay atomic.Int64
			r := newRig(t, c, func(o *Options) {
				o.AwaitRecovery = true
				o.NoFence = true
				o.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
					time.Sleep(time.Duration(dialDelay.Load()))
					return dialVirtual(ctx, network, addr)
				}
			}).start(t)
			must.OK(t, r.Recover(r.ctx, Recovery{}))
			r.send(t, "t", 0, "k")
			r.drained(t)
			producer := r.Status().Producer

			refusal := c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.NotEnoughReplicas, Count: -1})
			if name == "connecting" {
				dialDelay.Store(int64(time.Second))
				r.client.CloseIdle()
			}
			r.send(t, "t", 0, "k")
			time.Sleep(100 * time.Millisecond)
			if heard := time.Now(); name == "silence" {
				r.SendWhileHeld(func() time.Time { return heard })
			} else {
				r.SendUntil(heard)
			}
			time.Sleep(100 * time.Millisecond) // for the requests in flight
			refusal.Remove()
			dialDelay.Store(0)
			time.Sleep(10 * time.Second)
			if r.ackedTotal() != 1 || !r.AwaitsPermission() {
				t.Fatalf("the suspended sink has sent its record: %+v", r.Status())
			}

			r.ExtendUntil(time.Now().Add(time.Minute))
			r.drained(t)
			r.check(t, "t")
			if now := r.Status().Producer; now != producer {
				t.Errorf("producer %v, was %v", now, producer)
			}
		})
	}
}

func TestFencedSinkIsNeverSuspended(t *testing.T) { virtual(t, testFencedSinkIsNeverSuspended) }
func testFencedSinkIsNeverSuspended(t *testing.T) {
	r := takeOver(t, newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t")), Recovery{})
	r.SendUntil(time.Now())
	r.send(t, "t", 0, "k")
	r.drained(t)
}
