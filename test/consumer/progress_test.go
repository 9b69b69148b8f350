package consumer

import (
	"context"
	"runtime"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/outbox/outboxkafka"
)

func progressOf(r *outboxkafka.Runner) outbox.Progress {
	p, _ := r.Consumer().Progress()
	return p
}

// TestOffsetsExpireWithRecords also checks that the expiry of records that were read is no loss.
func TestOffsetsExpireWithRecords(t *testing.T) {
	t.Parallel()
	s := newService(t, native)
	k := newTopic(t, 1)
	o := k.options(0)
	o.Consumer.Dedup = outbox.ByID
	for i, unread := range []int{0, 20, 0} {
		if i > 0 {
			k.publish(unread, 1, 1, nil)
			k.expire()
		}
		k.publish(5, 1, 1, nil)
		r, stop := s.start(o, apply)
		s.awaitApplied(5 * (i + 1))
		stop()
		if lost := progressOf(r).Lost; lost != int64(unread) {
			t.Errorf("start %d: %d records were reported lost, want %d", i, lost, unread)
		}
	}
}

// TestBlockedAggregateBoundsMemory fills MaxBytes behind a hung handler, and then multiplies the backlog by ten.
// It is not parallel, because it measures the heap.
func TestBlockedAggregateBoundsMemory(t *testing.T) {
	tier.Long(t, tier.Compatible)
	const backlog, maxBytes = 1000, 4 << 20
	s := newService(t, native)
	k := newTopic(t, 1)
	value := make([]byte, 4<<10)
	o := k.options(4)
	o.MaxBytes = maxBytes
	o.Drain = time.Millisecond
	r, _ := s.start(o, func(ctx context.Context, run runFunc, m outbox.Message) error {
		if m.AggregateID == "0" {
			<-ctx.Done()
		}
		return apply(ctx, run, m)
	})
	heapAt := func(lag int64) int64 {
		testkit.Await(t, "the lag", func() bool { return progressOf(r).Lag == lag })
		var stats runtime.MemStats
		runtime.GC()
		runtime.GC() // empties the clients' buffer pools
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	k.publish(2, 1, backlog, value)
	s.awaitApplied(backlog * 7 / 10) // what fits beside the blocked events
	before := heapAt(2 * backlog)
	k.publish(2, backlog+1, 10*backlog, value)
	after := heapAt(20 * backlog)
	t.Logf("heap: %d KiB, and %d KiB with ten times the backlog", before>>10, after>>10)
	if after-before > maxBytes/4 || k.committed()[0] != 0 || progressOf(r).Blocked == 0 {
		t.Errorf("the heap grew by %d bytes; offsets %v, %+v", after-before, k.committed(), progressOf(r))
	}
}
