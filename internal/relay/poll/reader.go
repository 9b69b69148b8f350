package poll

import (
	"cmp"
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/relay/poll/cursor"
	"github.com/walpost/walpost/internal/relay/poll/marks"
	"github.com/walpost/walpost/internal/relay/poll/scan"
	"github.com/walpost/walpost/internal/relay/poll/window"
)

// reader finds the new rows of a table, and gives each a position that it keeps in later sessions.
type reader interface {
	// Resume continues from a claimed cursor, and returns the position after all rows that exist.
	Resume(context.Context, scan.Session) (end int64, err error)
	// Next takes one step, after all rows of the previous page are handed over. An error voids the page and ends the session.
	Next(context.Context) (scan.Page, error)
	// Settle takes the confirmed rows out of the cursor, and Save writes it. Both need the cursor's lock, and may run beside Next.
	Settle(context.Context) error
	Save(ctx context.Context, release bool) error
	// Pending describes the rows that a cursor has not passed. It needs no session.
	Pending(done, newest cursor.Snapshot) scan.Pending
	// Problem returns a failure despite which the session continues, or nil.
	Problem() error
}

// newReader checks the table and chooses its reader.
func newReader(ctx context.Context, conn *pgx.Conn, opt Options) (reader, *scan.Table, error) {
	def, err := findTable(ctx, conn, opt)
	if err != nil {
		return nil, nil, err
	}
	o, err := Columns(ctx, conn, def, opt.Marks)
	if err != nil {
		return nil, nil, err
	}
	t := &o.Table
	if opt.Marks == "" {
		return window.New(t, o.tracking.attnum), t, cmp.Or(o.checkTx(), checkShareKey(opt, ""))
	}
	t.Written = cmp.Or(t.Written, o.eventTime) // without snapshots, only the row can show how long it has waited
	roles := opt.Roles.of(def)
	r := marks.New(t, marks.Options{Cursor: opt.Cursor, Column: opt.Marks, ID: roles.ID, Key: roles.Key, Log: opt.Log})
	return r, t, checkShareKey(opt, roles.Key)
}
