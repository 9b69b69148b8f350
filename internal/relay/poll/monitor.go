package poll

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// Monitor tells of the cursor what the newest session knows. There is no publication whose changes could
// hide rows, and no slot to look at. The relay that opens a session compares its table with that of the last one.
type Monitor struct{ stream atomic.Pointer[Stream] }

// Follow takes the session to tell of.
func (m *Monitor) Follow(s *Stream) { m.stream.Store(s) }

// Cursor is nil before the first session.
func (m *Monitor) Cursor() *checkpoint.Cursor {
	s := m.stream.Load()
	if s == nil {
		return nil
	}
	saved := s.cursor.Saved()
	left := s.cursor.LeaseLeft()
	now := s.scanner.ServerNow()
	c := &checkpoint.Cursor{
		Outbox: s.opt.Table.String(), Owner: s.cursor.Owner, Epoch: s.cursor.Epoch, Windows: saved.Windows,
		Held: s.ctx.Err() == nil && !s.opt.Unmoved && left > 0, LeaseUntil: now.Add(left),
	}
	if c.Held && !saved.Oldest.IsZero() {
		c.WindowAge = max(now.Sub(saved.Oldest), 0)
	}
	return c
}

// Undated says that rows are not published that do not tell when they were written. Then the time of their transaction is that at which
// the relay has found them, or began to look: they may wait for longer.
func (m *Monitor) Undated() bool {
	s := m.stream.Load()
	return s != nil && s.confirmed.Load() < s.undated.Load()
}

// Unmarked says why published rows get no marks; nil: they do.
func (m *Monitor) Unmarked() error {
	s := m.stream.Load()
	if s == nil {
		return nil
	}
	return s.reader.Problem()
}

// Run waits for the end: a session learns by itself of what happens to the server.
func (*Monitor) Run(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

// Latest knows only the time: the sessions look at the server.
func (*Monitor) Latest() slot.Observation { return slot.Observation{At: time.Now()} }

// Expect has nothing to compare with.
func (*Monitor) Expect(*catalog.Published, *slot.Info) {}

// Outlast is not called: nothing changes.
func (*Monitor) Outlast(slot.PublicationChange) {}

// LookBehind finds nothing: no row is left out.
func (*Monitor) LookBehind(context.Context, pglogrepl.LSN) error { return nil }

// Root is not asked for: the only table is known.
func (*Monitor) Root(context.Context, uint32) (root catalog.Table, published, ok bool, err error) {
	return catalog.Table{}, false, false, nil
}
