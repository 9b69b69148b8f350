package relay

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/slot"
)

// suspendedKafka is a sink without a fence whose events wait for permission.
type suspendedKafka struct{ leftKafka }

func (suspendedKafka) AwaitsPermission() bool { return true }

// TestUnfencedRelayWithoutStream ends the stream of a relay with an event in flight, and refuses the next one.
func TestUnfencedRelayWithoutStream(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		refusal           error
		claimed, replaced bool
	}{
		"another instance has the slot":          {slot.ErrInUse, false, true},
		"its own walsender still has the slot":   {slot.ErrOwnSender, false, false},
		"it is stalled":                          {slot.ErrDenied, false, false},
		"another instance claims during a stall": {slot.ErrDenied, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := &left{loaded: leftAt(100), claimed: leftAt(100)}
				b := withLeft(t, l)
				b.kafka.auto = false
				b.useKafka(suspendedKafka{leftKafka{l}})
				b.start()
				b.commit(row{"1", "a", "one"})
				b.awaitRecords(1)
				b.refuse(&slot.Error{Kind: test.refusal})
				b.cut()
				time.Sleep(2 * time.Second)
				if test.claimed {
					l.mu.Lock()
					l.loaded = &checkpoint.Checkpoint{Epoch: 2, Owner: "successor"}
					l.mu.Unlock()
				}
				time.Sleep(time.Second)
				b.stop(errStopped)
				if err := b.result(); errors.Is(err, ErrReplaced) != test.replaced {
					t.Errorf("the relay ends with %v; want ErrReplaced: %t", err, test.replaced)
				}
			})
		})
	}
}
