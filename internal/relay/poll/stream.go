package poll

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/internal/relay/poll/cursor"
	"github.com/walpost/walpost/internal/relay/poll/scan"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// Stream is one polling session. One goroutine calls Receive and Commit. Another, which the Stream owns, keeps the
// lease and saves the confirmed position.
type Stream struct {
	opt     Options
	reader  reader
	scanner *scan.Scanner
	cursor  *cursor.Cursor
	output  output

	ctx    context.Context
	cancel context.CancelCauseFunc
	done   chan struct{} // closed by keep

	history   slot.History
	published *catalog.Published
	attached  *attachedCheck // nil unless an attached partition can hide rows
	startEnd  int64
	tookOver  bool

	received   atomic.Int64
	confirmed  atomic.Int64
	undated    atomic.Int64  // rows below this position may have waited for longer than their time says
	wakeKeeper chan struct{} // signals a confirmation
	wakeReader chan struct{} // likewise
}

// Published describes the table.
func (s *Stream) Published() *catalog.Published { return s.published }

// History identifies the server that the positions belong to. Its LSN is the session's first position.
func (s *Stream) History() slot.History { return s.history }

// WALEnd returns the position after all rows that existed at the start. No earlier session has gone beyond it.
func (s *Stream) WALEnd() pglogrepl.LSN { return pglogrepl.LSN(s.startEnd) }

// TookOver reports whether another instance's lease had run out, as when it was killed, frozen or cut off.
func (s *Stream) TookOver() bool { return s.tookOver }

// First reports whether this is the cursor's first session.
func (s *Stream) First() bool { return s.cursor.Epoch == 1 }

// Positions returns how far rows are handed over, how far the stored cursor is, and when the server last answered.
func (s *Stream) Positions() (received, flushed pglogrepl.LSN, lastSeen time.Time) {
	flushed = pglogrepl.LSN(s.cursor.Saved().Position)
	return pglogrepl.LSN(s.received.Load()), flushed, s.scanner.LastSeen()
}

// Confirm records that every row below lsn is published or quarantined.
func (s *Stream) Confirm(lsn pglogrepl.LSN) {
	raise(&s.confirmed, int64(lsn))
	for _, wake := range []chan struct{}{s.wakeKeeper, s.wakeReader} {
		select {
		case wake <- struct{}{}:
		default:
		}
	}
}

// raise sets a value to n, unless it is higher.
func raise(value *atomic.Int64, n int64) {
	for old := value.Load(); old < n; old = value.Load() {
		value.CompareAndSwap(old, n)
	}
}

func (s *Stream) awaitConfirmation() bool {
	select {
	case <-time.After(scan.MaxPause):
		return false
	case <-s.wakeReader:
	case <-s.ctx.Done():
	}
	return true
}

// Done is closed when the session has ended, for any reason.
func (s *Stream) Done() <-chan struct{} { return s.done }

// HeldBack is always nil: only a walsender withholds events.
func (*Stream) HeldBack() error { return nil }

// HeldUntil returns the end of the lease, or zero for a session without one.
func (s *Stream) HeldUntil() time.Time {
	if s.opt.Unmoved {
		return time.Time{}
	}
	return time.Now().Add(s.cursor.LeaseLeft())
}

// Abort ends the session with slot.ErrClosed. The lease stays until it runs out, or this instance claims it again.
func (s *Stream) Abort() { s.EndFor(slot.ErrClosed) }

// EndFor ends the session with an error, which Receive returns.
func (s *Stream) EndFor(why error) {
	s.cancel(why)
	<-s.done
}

// Close saves the confirmed position, releases the lease and ends the session.
func (s *Stream) Close(ctx context.Context) error {
	defer context.AfterFunc(ctx, func() { s.cancel(slot.ErrClosed) })() // another write may be waiting for the server
	defer s.Abort()
	if s.opt.Unmoved {
		return nil
	}
	if err := s.saveConfirmed(ctx, true); err != nil {
		return fmt.Errorf("release the cursor's lease: %w", err)
	}
	return nil
}
