package relay

import (
	"context"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot"
)

// busyStore commits an event before the relay's last write to the database.
type busyStore struct {
	*left
	server *server
}

func (s busyStore) WrittenUpTo(context.Context) (pglogrepl.LSN, error) {
	s.server.commit(row{"2", "a", "for the next relay"})
	return math.MaxUint32, nil
}

func TestStopUnderWritesReleasesTheSlotAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &left{}
		b := withLeft(t, l)
		b.useStore(busyStore{l, b.server})
		b.start()
		_, end := b.commit(row{"1", "a", "one"})
		b.awaitConfirmed(end)

		began := time.Now()
		b.stop(errStopped)
		must.OK(t, b.result())
		if took := time.Since(began); took > 10*time.Millisecond {
			t.Errorf("the stop took %v of virtual time", took)
		}
		if b.confirmed() != end || len(b.kafka.values()) != 1 {
			t.Errorf("confirmed %v and published %q, want %v and the first event", b.confirmed(), b.kafka.values(), end)
		}
	})
}

func TestStandbyWatchesOnlyAStreamingRelay(t *testing.T) {
	t.Parallel()
	const untilFree = 100 * time.Millisecond
	for name, test := range map[string]struct {
		held     *slot.Error
		sessions int // when the watch has returned
	}{
		"streaming relay":     {&slot.Error{Kind: slot.ErrInUse, SQLState: pgerrcode.ObjectInUse}, 1},
		"relay in a backfill": {&slot.Error{Kind: slot.ErrInUse}, 0},
		"another program":     {&slot.Error{Kind: slot.ErrStranger, SQLState: pgerrcode.ObjectInUse}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := setup(t)
				b.refuse(test.held)
				b.relay.opt.Source.WatchHolder = func(context.Context) { time.Sleep(untilFree) }
				b.start()
				synctest.Wait()
				before := b.sessions()
				b.refuse(nil)
				time.Sleep(2 * untilFree)
				if got := b.sessions() - before; got != test.sessions {
					t.Errorf("%d sessions, want %d", got, test.sessions)
				}
			})
		})
	}
}
