// Package window polls a table whose column tx has the id of each row's transaction.
//
// A window is the set of rows that are visible in one snapshot and not in the previous one. Every committed
// transaction becomes visible exactly once, however late, so no row is missed. Windows are read in order, and each
// by sequence number. An application locks its aggregate before it writes the event, so the later of two events
// gets its number after the earlier has committed: it is in a later window, or later in the same one (O4).
package window

import (
	"context"
	"time"

	"github.com/walpost/walpost/internal/relay/poll/cursor"
	"github.com/walpost/walpost/internal/relay/poll/position"
	"github.com/walpost/walpost/internal/relay/poll/scan"
)

const (
	// maxOpen limits the windows that are handed over while an older row is unpublished.
	maxOpen = 512
	// maxSnapshotAge is when an idle cursor gets a new snapshot. After two billion transactions, the old one
	// would look like that of another server.
	maxSnapshotAge = time.Hour
)

// Reader reads one window after another.
type Reader struct {
	scan.Session
	table *scan.Table
	pace  scan.Pace

	deletions deletionWatch

	current  window
	queued   []window // the unread ones of those that the session started with
	open     int      // windows in the cursor, when they were last counted
	next     int64    // the position after the rows that are handed over
	startEnd int64    // the position after all rows that existed at the start
	needsGap bool     // the newest window is that of another session
	stalled  error    // why the next row has no position
}

// window is a stored window, and how far it is read.
type window struct {
	cursor.Window
	after      cursor.Edge // the end of the previous window
	nextNumber int64
	span       *span  // the one being read; nil for the first page of a new window
	spans      []span // those after it
}

// New returns the reader of a table whose column tx has the given attnum.
func New(t *scan.Table, txColumn int16) *Reader {
	t.Tracking = scan.Tracking{Identity: "w.tx", Planner: plannerSQL, Intact: intactSQL, TxColumn: txColumn}
	return &Reader{table: t}
}

// Resume queues the stored windows from the session's start on, and a new one for the rows committed since.
func (r *Reader) Resume(ctx context.Context, session scan.Session) (end int64, err error) {
	r.Session = session
	r.startEnd = r.Cursor.Position
	r.current.End = r.Cursor.Done
	after := r.Cursor.Done
	for _, stored := range r.Cursor.Windows {
		if err := r.enqueue(after, stored); err != nil {
			return 0, err
		}
		after = stored.End
	}
	r.next, err = r.Start(r.startEnd)
	if err != nil {
		return 0, err
	}
	for len(r.queued) > 1 && r.next >= r.queued[1].Start.Position {
		r.queued = r.queued[1:]
	}
	var published int64
	if len(r.queued) > 0 {
		r.queued[0].Start = r.queued[0].Start.From(r.next)
		r.needsGap = true
		published = r.queued[0].Start.Key - 1
	}
	r.deletions.resume(r.Cursor.Tally.Load(), published)
	r.watchDeletions(ctx) // before a new window begins after the missing numbers
	err = r.enqueuePresent()
	r.open = len(r.Cursor.Windows)
	return r.startEnd, err
}

// enqueuePresent adds a window for the rows that no stored one covers. A promoted standby can have published rows
// without their window, so the relay must look for these in Kafka, too.
func (r *Reader) enqueuePresent() error {
	c := r.Cursor
	after := c.Newest()
	args := scan.Args{"new_rows": r.committedAfter(after.Snapshot, ""), "values": scan.NoValues}
	if err := r.Scanner.Query(scan.Query{SQL: firstPageSQL, Args: args, Limit: 1}); err != nil {
		return err
	}
	if len(r.Scanner.Rows) == 0 {
		if len(c.Windows) == 0 {
			// The old snapshot may belong to a table that had this name, whose rows "walpost replay" would leave out.
			c.Done = r.Scanner.Before
			r.current.End = c.Done
		}
		return nil
	}
	if err := r.checkTransactions(); err != nil {
		return err
	}
	present := r.foundWindow(r.startEnd)
	if err := r.enqueue(after, present); err != nil {
		return err
	}
	c.Windows = append(c.Windows, present)
	return nil
}

// enqueue adds a window to those that the session starts with, and moves startEnd after its last row.
func (r *Reader) enqueue(after cursor.Edge, stored cursor.Window) error {
	w := window{Window: stored, after: after, nextNumber: stored.Start.Key}
	if err := r.findSpans(&w); err != nil {
		return err
	}
	r.queued = append(r.queued, w)
	r.startEnd = w.Start.Position
	if n := len(w.spans); n > 0 && w.spans[n-1].last >= w.Start.Key {
		r.startEnd = w.Start.At(w.spans[n-1].last) + 1
		return r.checkNumber(w.Start, w.spans[n-1].last)
	}
	return nil
}

// foundWindow returns the window whose first rows the scanner has just read. The previous one ends at a position.
func (r *Reader) foundWindow(previousEnd int64) cursor.Window {
	if r.needsGap {
		previousEnd += position.Gap
		r.needsGap = false
	}
	return cursor.Window{
		End:   cursor.Edge{Snapshot: r.Scanner.Snapshot, At: r.Scanner.Before.At},
		Start: position.Map{Key: r.Scanner.Rows[0].Number, Position: max(previousEnd, r.next)},
	}
}

// Next continues the current window, takes a queued one, or searches for a new one.
func (r *Reader) Next(ctx context.Context) (scan.Page, error) {
	w := &r.current
	switch {
	case r.stalled != nil:
		return scan.Page{}, r.stalled
	case r.Scanner.HasMore():
		if err := r.Scanner.Continue(); err != nil {
			return scan.Page{}, err
		}
		return r.page(), r.checkTransactions()
	}
	r.watchDeletions(ctx)
	switch {
	case r.Scanner.Full() && w.span == nil:
		return scan.Page{}, r.findSpans(w)
	case r.Scanner.Full():
		return r.readSpan(w)
	case len(w.spans) > 0:
		w.span = &w.spans[0]
		w.spans = w.spans[1:]
		return r.readSpan(w)
	case len(r.queued) > 0:
		*w = r.queued[0]
		w.nextNumber = w.Start.Key
		r.queued = r.queued[1:]
		r.next = max(r.next, w.Start.Position)
		return scan.Page{}, nil
	case r.open >= maxOpen:
		return r.awaitRoom()
	}
	return r.search(ctx)
}

// search looks for rows that were committed after the last window.
func (r *Reader) search(ctx context.Context) (scan.Page, error) {
	if err := r.pace.Wait(ctx); err != nil {
		return scan.Page{}, err
	}
	after := r.current.End
	args := scan.Args{"new_rows": r.committedAfter(after.Snapshot, "")}
	if err := r.Scanner.Search(scan.Query{SQL: firstPageSQL, Args: args, Limit: scan.PageRows}); err != nil {
		return scan.Page{}, err
	}
	if len(r.Scanner.Rows) == 0 {
		r.pace.SlowDown()
		r.deletions.caughtUp = true
		r.next = max(r.next, r.startEnd)
		return scan.Page{Idle: true, End: r.next, CaughtUp: true}, r.Cursor.Locked(func() error { return r.closeWindows(ctx) })
	}
	r.current = window{Window: r.foundWindow(r.next), after: after}
	if err := r.openWindow(ctx); err != nil {
		return scan.Page{}, err
	}
	r.pace.Pause = pauseAfter(r.open)
	return r.page(), nil
}

// pauseAfter grows with the open windows, so that maxOpen lasts for some minutes while a row stays unpublished.
func pauseAfter(open int) time.Duration { return min(scan.MinPause<<min(open/8, 10), scan.MaxPause) }

// page gives the scanner's rows their positions and times. It ends before a row that can have no position.
func (r *Reader) page() scan.Page {
	w := &r.current
	rows := r.Scanner.Rows
	for i := range rows {
		row := &rows[i]
		r.stalled = r.checkNumber(w.Start, row.Number)
		if r.stalled != nil {
			rows = rows[:i]
			break
		}
		row.Position = w.Start.At(row.Number)
		row.XID = uint32(row.Identity)
		row.Time = w.commitTime(row.Written)
		r.deletions.noteRead(row.Number)
		w.nextNumber = row.Number + 1
		r.next = row.Position + 1
	}
	r.noteLastRow()
	return scan.Page{Rows: rows}
}

// commitTime estimates when a row was committed: after it was written, and between the window's edges.
func (w *window) commitTime(written time.Time) time.Time {
	switch {
	case written.IsZero() || written.After(w.End.At):
		return w.End.At
	case written.Before(w.after.At):
		return w.after.At
	}
	return written
}
