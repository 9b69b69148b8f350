package window

import (
	"cmp"
	"context"

	"github.com/walpost/walpost/internal/relay/poll/cursor"
	"github.com/walpost/walpost/internal/relay/poll/scan"
)

// openWindow checks the first rows of the current window, and makes it durable before any is handed over (O5).
func (r *Reader) openWindow(ctx context.Context) error {
	w := &r.current
	last := r.Scanner.Rows[len(r.Scanner.Rows)-1]
	if err := cmp.Or(r.checkTransactions(), r.checkNumber(w.Start, last.Number)); err != nil {
		return err
	}
	c := r.Cursor
	if err := r.Scanner.WatchOrder(ctx, r.Pending(w.after.Snapshot, w.after.Snapshot)); err != nil || c.Unmoved {
		return err
	}
	return c.Locked(func() error {
		if len(c.Windows) == 0 {
			c.Done = w.after
		}
		c.Windows = append(c.Windows, w.Window)
		r.open = settle(&c.Row, r.Confirmed())
		return r.Save(ctx, false)
	})
}

// closeWindows empties the locked cursor if every row is published. The last search must have found nothing.
func (r *Reader) closeWindows(ctx context.Context) error {
	c := r.Cursor
	now := r.Scanner.Before
	tally := r.deletions.tally()
	upToDate := len(c.Windows) == 0 && now.At.Sub(c.Done.At) < maxSnapshotAge && (tally == nil || *tally == *c.Tally.Load())
	if c.Unmoved || r.Confirmed() < r.next || upToDate {
		return nil
	}
	c.Row = cursor.Row{Position: r.next, Done: now}
	c.Tally.Store(tally)
	r.current.End = now
	r.open = 0
	return r.Save(ctx, false)
}

// awaitRoom counts the open windows again, and waits for a confirmation if there are still too many.
func (r *Reader) awaitRoom() (scan.Page, error) {
	err := r.Cursor.Locked(func() error {
		r.open = settle(&r.Cursor.Row, r.Confirmed())
		return nil
	})
	return scan.Page{Idle: r.open >= maxOpen && !r.AwaitConfirmation(), End: r.next}, err
}

// Settle takes the confirmed rows out of the locked cursor.
func (r *Reader) Settle(context.Context) error {
	settle(&r.Cursor.Row, r.Confirmed())
	return nil
}

// Save writes the locked cursor.
func (r *Reader) Save(ctx context.Context, release bool) error {
	return r.Cursor.Save(ctx, release, nil)
}

// Problem returns nil, because this reader works around no failure.
func (*Reader) Problem() error { return nil }

// settle removes the positions below confirmed, and counts the remaining windows. The last one stays, since its end is unknown.
func settle(row *cursor.Row, confirmed int64) (open int) {
	for len(row.Windows) > 1 && confirmed >= row.Windows[1].Start.Position {
		row.Done = row.Windows[0].End
		row.Windows = row.Windows[1:]
	}
	if len(row.Windows) > 0 {
		first := &row.Windows[0]
		row.Position = max(first.Start.Position, confirmed)
		first.Start = first.Start.From(row.Position)
	}
	return len(row.Windows)
}
