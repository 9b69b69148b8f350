package relay

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// suspendedKafka is a sink without a fence whose events wait for permission.
type suspendedKafka struct{ leftKafka }

func (suspendedKafka) AwaitsPermission() bool { return true }

// TestRelayWithoutStream ends the stream of a relay with an event in flight, and refuses the next one.
func TestRelayWithoutStream(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		refusal           error
		claimed, replaced bool
	}{
		"another instance has the slot":          {catalog.ErrInUse, false, true},
		"its own walsender still has the slot":   {slot.ErrOwnSender, false, false},
		"it is stalled":                          {catalog.ErrDenied, false, false},
		"another instance claims during a stall": {catalog.ErrDenied, true, true},
		"another instance claims a lost slot":    {slot.ErrNotFound, true, true},
	} {
		for _, fenced := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, fenced=%t", name, fenced), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					b, l := withEventInFlight(t, fenced)
					b.refuse(&problem.Error{Kind: test.refusal})
					b.cut()
					time.Sleep(2 * time.Second)
					if test.claimed {
						l.mu.Lock()
						l.loaded = &checkpoint.Checkpoint{Epoch: 2, Owner: "successor"}
						l.mu.Unlock()
					}
					time.Sleep(2 * time.Second)
					b.stop(errStopped)
					if err := b.result(); errors.Is(err, ErrReplaced) != test.replaced {
						t.Errorf("the relay ends with %v; want ErrReplaced: %t", err, test.replaced)
					}
				})
			})
		}
	}
}

// withEventInFlight starts a relay with an event that Kafka has not acknowledged.
func withEventInFlight(t *testing.T, fenced bool) (*bench, *left) {
	t.Helper()
	l := &left{loaded: leftAt(100), claimed: leftAt(100)}
	b := withLeft(t, l)
	b.kafka.auto = false
	if !fenced {
		b.useKafka(suspendedKafka{leftKafka{l}})
	}
	b.start()
	b.commit(row{"1", "a", "one"})
	b.awaitRecords(1)
	return b, l
}

// TestLostSlotWaitsForTheBuffer checks that a relay records the gap of a lost slot at once, and exits when Kafka has its events.
func TestLostSlotWaitsForTheBuffer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b, _ := withEventInFlight(t, false)
		b.refuse(&problem.Error{Kind: slot.ErrNotFound})
		b.cut()
		time.Sleep(time.Hour)
		if len(b.ended) > 0 || len(b.relay.gaps.Open()) != 1 {
			t.Fatalf("ended: %t, gaps: %+v", len(b.ended) > 0, b.relay.gaps.Open())
		}
		b.kafka.ack(0)
		if err := b.result(); !errors.Is(err, slot.ErrNotFound) {
			t.Errorf("the relay ends with %v", err)
		}
	})
}
