package relay

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/progress"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// setSaveError makes the following saves fail with err, or succeed.
func (l *left) setSaveError(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.save = err
}

func (l *left) isSavedExact() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.savedExact
}

// TestI12SlotWaitsForTheCheckpoint publishes an event while the checkpoint is locked.
func TestI12SlotWaitsForTheCheckpoint(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		synchronous, unrecognizable bool
		waits                       bool
	}{
		"an ordinary relay":             {waits: true},
		"a synchronous standby":         {synchronous: true},
		"records that no scan can find": {unrecognizable: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := &left{exact: true, unrecognizable: test.unrecognizable}
				b := withLeft(t, l)
				b.monitor.seen.Store(&slot.Observation{Info: &slot.Info{MayWaitForRelay: test.synchronous}})
				b.start()
				_, first := b.commit(row{"1", "a", "x"})
				b.awaitConfirmed(first)
				time.Sleep(3 * progress.Interval)
				if exact := l.isSavedExact(); exact != test.waits {
					t.Errorf("saved as exact: %t", exact)
				}

				l.setSaveError(errors.New("locked"))
				b.keepalive(first + 8)
				b.awaitConfirmed(first + 8) // a position without events never waits
				_, second := b.commit(row{"2", "a", "y"})
				time.Sleep(2 * progress.Patience)
				if waits := b.confirmed() < second; waits != test.waits {
					t.Errorf("the slot is at %s, and the event ends at %s", b.confirmed(), second)
				}
				l.setSaveError(nil)
				b.awaitConfirmed(second)
			})
		})
	}
}

// hangingStore answers no save.
type hangingStore struct{ *left }

func (hangingStore) Save(ctx context.Context, _ checkpoint.Checkpoint, _ bool) error {
	<-ctx.Done()
	return ctx.Err()
}

// TestSynchronousRelayLeavesALockedSave lets the server take the relay for a synchronous standby while a save waits.
func TestSynchronousRelayLeavesALockedSave(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := withLeft(t, &left{})
		b.useStore(hangingStore{&left{}})
		b.start()
		_, end := b.commit(row{"1", "a", "x"})
		time.Sleep(3 * progress.Interval)
		b.monitor.seen.Store(&slot.Observation{Info: &slot.Info{MayWaitForRelay: true}})
		time.Sleep(checkpointTimeout + progress.Interval)
		if b.confirmed() < end {
			t.Errorf("the slot is at %s, and the event ends at %s", b.confirmed(), end)
		}
		b.cut()
		synctest.Wait()
	})
}

// TestI13ScanIsExact checks after which predecessors the deduplication scan trusts every own record.
func TestI13ScanIsExact(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		change func(*checkpoint.Checkpoint)
		exact  bool
	}{
		"a kill":                 {func(*checkpoint.Checkpoint) {}, true},
		"offsets that are not":   {func(c *checkpoint.Checkpoint) { c.Exact = false }, false},
		"a claim without a save": {func(c *checkpoint.Checkpoint) { c.ExactEpoch-- }, false},
		"a promotion":            {func(c *checkpoint.Checkpoint) { c.Timeline = 0x7f }, false},
		"a gap":                  {func(c *checkpoint.Checkpoint) { c.Gaps = []checkpoint.Gap{{Reason: checkpoint.SlotMoved, To: 1}} }, false},
		"another tool":           {func(c *checkpoint.Checkpoint) { c.Producers = nil }, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := &left{loaded: leftAt(50, 0), claimed: leftAt(50, 0)}
				l.loaded.Epoch = 2
				l.claimed.Epoch = 3
				l.claimed.ExactEpoch = 2
				l.claimed.Exact = true
				l.claimed.Producers = []sink.Producer{{ID: 1}}
				test.change(l.claimed)
				b := withLeft(t, l)
				b.start()
				b.await("the scan", func() bool { return !b.starting() })
				l.mu.Lock()
				defer l.mu.Unlock()
				if l.plan.Exact != test.exact {
					t.Errorf("exact = %t", l.plan.Exact)
				}
			})
		})
	}
}
