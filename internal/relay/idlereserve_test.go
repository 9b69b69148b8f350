package relay

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/progress"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// reserveStore records how far each saved checkpoint lets the slot move.
type reserveStore struct {
	*left
	lsn    pglogrepl.LSN
	limits []pglogrepl.LSN
	onSave func(limit pglogrepl.LSN)
}

func (s *reserveStore) Save(_ context.Context, c checkpoint.Checkpoint, _ bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lsn = max(s.lsn, c.LSN)
	limit := s.lsn + pglogrepl.LSN(*c.Ahead)
	s.limits = append(s.limits, limit)
	s.onSave(limit)
	return nil
}

func (s *reserveStore) lastLimit() pglogrepl.LSN {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.limits[len(s.limits)-1]
}

// TestI4SegmentSwitches checks that every position is confirmed, and which of them need a save.
func TestI4SegmentSwitches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const (
			segment          = 64 << 20
			reserve          = progress.DefaultReserve
			checkpointBytes  = reserve / 2
			idleSegmentBytes = 64 << 10
		)
		store := &reserveStore{left: &left{}}
		b := withLeft(t, store.left)
		b.useStore(store)
		store.onSave = func(limit pglogrepl.LSN) {
			if confirmed := b.relay.confirmer.Newest(); confirmed > limit {
				t.Errorf("%s is confirmed while a limit of %s is saved", confirmed, limit)
			}
		}
		b.monitor.seen.Store(&slot.Observation{Info: &slot.Info{SegmentBytes: segment}})
		b.start()
		for _, step := range []struct {
			name        string
			mark, limit pglogrepl.LSN
		}{
			{"writes", segment / 2, segment/2 + reserve},
			{"a switch", segment, 4*segment + idleSegmentBytes},
			{"the switch after the save", 2 * segment, 4*segment + idleSegmentBytes},
			{"a server checkpoint", 2*segment + 200, 4*segment + idleSegmentBytes},
			{"the switch after the checkpoint", 3 * segment, 4*segment + idleSegmentBytes},
			{"the end of the reserve", 4*segment + 200, 4*segment + idleSegmentBytes},
			{"a renewal", 5 * segment, 7*segment + idleSegmentBytes},
			{"the renewal that all relays share", 8 * segment, 11*segment + idleSegmentBytes},
			{"writes again", 8*segment + checkpointBytes, 8*segment + checkpointBytes + reserve},
		} {
			b.keepalive(step.mark)
			time.Sleep(3 * checkpointInterval)
			synctest.Wait()
			if b.confirmed() != step.mark || store.lastLimit() != step.limit {
				t.Fatalf("%s: confirmed %s with limit %s, want %s and %s", step.name, b.confirmed(), store.lastLimit(), step.mark, step.limit)
			}
			must.OK(t, b.relay.write(t.Context(), 0, nil))
			if store.lastLimit() != step.limit {
				t.Fatalf("%s: a save without a position changed the limit to %s", step.name, store.lastLimit())
			}
		}
		must.OK(t, b.relay.write(t.Context(), 9*segment, map[sink.Partition]int64{{Topic: "t"}: 1}))
		if store.lastLimit() != 9*segment+reserve {
			t.Errorf("a save for events has the limit %s", store.lastLimit())
		}
	})
}
