// Package marks polls a table that records in a column, such as published_at, which rows are published.
//
// A row is new if it has no mark and the cursor has no entry for it. It gets an entry before it is handed over,
// which fixes its position, and its mark in the transaction that removes the entry. Every search starts at the lowest
// number, so no row is missed, however late it commits. An application locks its aggregate before it writes the
// event, so a snapshot that shows an event also shows its predecessors, and these have lower numbers (O4).
package marks

import (
	"cmp"
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/poll/cursor"
	"github.com/walpost/walpost/internal/relay/poll/position"
	"github.com/walpost/walpost/internal/relay/poll/scan"
)

// maxEntries limits the rows that are handed over and not marked.
const maxEntries = 10_000

// Options describe the rows of one cursor.
type Options struct {
	Cursor string
	Column string // has the mark
	ID     string // the column with the event's id, if any
	Key    string // the column that assigns rows to shares; needed only if Cursor names a share
	Log    *zap.Logger
}

// Reader reads the unmarked rows, and marks those that are published.
type Reader struct {
	marker
	pending  scan.Pending
	shares   int
	pace     scan.Pace
	backlog  backlog
	searches searches

	next      int64          // the position after the rows that are handed over
	startEnd  int64          // the position after all rows that existed at the start
	positions position.Map   // of the current query's rows
	inherited []cursor.Entry // entries of an earlier session that are still to be read
	rereading bool           // the current query reads such entries
	claimed   cursor.Saved   // the cursor as the earlier session left it
}

// searches dates the rows that do not record when they were written. Its times are the server's.
type searches struct {
	first, last time.Time
	complete    time.Time // the newest search before the last that found every waiting row, if any
}

func (s *searches) add(at time.Time) {
	s.first = cmp.Or(s.first, at)
	s.last = at
}

// New returns the reader of a table.
func New(t *scan.Table, opt Options) *Reader {
	t.Tracking = tracking(t, opt)
	_, _, shares := checkpoint.ShareOf(opt.Cursor)
	return &Reader{marker: marker{table: t, log: opt.Log, limit: maxMarks}, pending: pendingRows(t), shares: shares}
}

// Pending describes the unmarked rows, which depend on no snapshot.
func (r *Reader) Pending(_, _ cursor.Snapshot) scan.Pending { return r.pending }

// Resume takes over the cursor's entries from the session's start on, and counts the rows that have none.
func (r *Reader) Resume(ctx context.Context, session scan.Session) (end int64, err error) {
	r.Session = session
	r.claimed = r.Cursor.Saved()
	end = r.Cursor.Position + int64(len(r.Cursor.Entries))
	r.next, err = r.Start(end)
	if err != nil {
		return 0, err
	}
	r.inherited = r.Cursor.EntriesFrom(r.next)
	waiting, err := r.Scanner.Count(ctx, countSQL, nil)
	if err != nil {
		return 0, err
	}
	r.startEnd = end + waiting
	return r.startEnd, r.forgetChanged(ctx)
}

// forgetChanged voids the inherited entries from the first whose row has another digest. That row is read as a new
// one. It may still be the same event, so the rows after it must not overtake it.
func (r *Reader) forgetChanged(ctx context.Context) error {
	if len(r.inherited) == 0 {
		return nil
	}
	place, err := r.Scanner.Count(ctx, firstChangedSQL, scan.Args{
		"numbers": cursor.Numbers(r.inherited), "unmarked": unmarkedAround(r.table, r.inherited), "digests": cursor.Digests(r.Cursor.Entries),
	})
	if err != nil || place <= 0 {
		return err
	}
	for i := int(place) - 1; i < len(r.inherited); i++ {
		r.inherited[i].Digest = 0 // this changes the cursor's entry
	}
	return nil
}

// Next reads the inherited entries first, then a listed backlog, and otherwise searches for new rows.
func (r *Reader) Next(ctx context.Context) (scan.Page, error) {
	if r.Scanner.HasMore() {
		if err := r.Scanner.Continue(); err != nil {
			return scan.Page{}, err
		}
		return r.record(ctx)
	}
	if len(r.inherited) > 0 {
		return r.reread()
	}
	if r.rereading && r.Scanner.CutShort {
		r.rereading = false
		return scan.Page{}, r.Cursor.Locked(func() error {
			r.inherited = r.Cursor.EntriesFrom(r.next)
			return nil
		})
	}
	entries, end, err := r.makeRoom(ctx)
	if err != nil {
		return scan.Page{}, err
	}
	if entries >= maxEntries {
		return scan.Page{Idle: !r.AwaitConfirmation(), End: r.next}, nil
	}
	r.next = max(r.next, end) // the entries of deleted rows keep their positions
	r.positions = position.Map{Key: 1, Position: r.next}
	r.rereading = false
	switch {
	case len(r.backlog.rows) > 0:
		return r.readBacklog(ctx)
	case r.Scanner.Full():
		return scan.Page{}, r.listBacklog()
	}
	return r.search(ctx, entries)
}

// reread reads the rows of the inherited entries.
func (r *Reader) reread() (scan.Page, error) {
	args := scan.Args{"numbers": cursor.Numbers(r.inherited), "digests": cursor.Digests(r.inherited)}
	err := r.Scanner.Query(scan.Query{SQL: entryRowsSQL, Args: args, Limit: len(r.inherited) + 1})
	r.positions = position.Map{Key: 1, Position: r.next}
	r.inherited = nil
	r.rereading = true
	return r.page(), err
}

// search looks for new rows from the lowest number on, while the cursor has the given number of entries.
func (r *Reader) search(ctx context.Context, entries int) (scan.Page, error) {
	if err := r.pace.Wait(ctx); err != nil {
		return scan.Page{}, err
	}
	if !r.backlog.incomplete {
		r.searches.complete = r.searches.last
	}
	r.backlog = backlog{}
	args := scan.Args{"unmarked": r.table.SQL("{mark} is null")}
	if err := r.Scanner.Search(scan.Query{SQL: newRowsSQL, Args: args, Limit: scan.PageRows}); err != nil {
		return scan.Page{}, err
	}
	r.searches.add(r.Scanner.Before.At)
	if len(r.Scanner.Rows) > 0 {
		r.pace.Pause = scan.MinPause
		return r.checkAndRecord(ctx)
	}
	r.pace.SlowDown()
	idle := scan.Page{Idle: true, End: r.next, Dated: !r.searches.complete.IsZero()}
	if entries > 0 || r.next >= r.startEnd {
		return idle, nil
	}
	r.next = r.startEnd // rows that were counted at the start have been deleted
	idle.End = r.next
	idle.CaughtUp = true
	return idle, r.Cursor.Locked(func() error {
		r.Cursor.Position = r.next
		return nil
	})
}

// checkAndRecord is record for the first rows of a query, which show whether the sequence went back.
func (r *Reader) checkAndRecord(ctx context.Context) (scan.Page, error) {
	if err := r.Scanner.WatchOrder(ctx, r.pending); err != nil {
		return scan.Page{}, err
	}
	return r.record(ctx)
}

// record returns the scanner's rows once the cursor has durable entries for them (O5).
func (r *Reader) record(ctx context.Context) (scan.Page, error) {
	if r.rereading {
		return r.page(), nil
	}
	if !r.backlog.admit(r.Scanner.Rows) {
		r.Scanner.Discard()
		return scan.Page{}, nil
	}
	return r.page(), r.Cursor.Locked(func() error {
		for _, row := range r.Scanner.Rows {
			r.Cursor.Entries = append(r.Cursor.Entries, entryOf(row))
		}
		r.takeConfirmed()
		return r.Save(ctx, false)
	})
}

// page gives the scanner's rows their positions and times.
func (r *Reader) page() scan.Page {
	for i := range r.Scanner.Rows {
		row := &r.Scanner.Rows[i]
		row.Position = r.positions.At(row.Key)
		row.XID = uint32(row.Number)
		found := r.Scanner.Before.At
		if row.Position == r.claimed.Position {
			found = cmp.Or(r.claimed.Oldest, found)
		}
		row.Time = cmp.Or(row.Written, r.searches.complete, r.searches.first, found)
		r.next = row.Position + 1
	}
	return scan.Page{Rows: r.Scanner.Rows, Dated: !r.searches.complete.IsZero()}
}
