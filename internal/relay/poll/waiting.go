package poll

import (
	"context"
	"math"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// checkWaiting is an error where a migration has changed the order or the payloads of the rows that wait. A session ends when such
// a migration comes, so this is called at its start.
func (s *Stream) checkWaiting(ctx context.Context, def *slot.Definition) (err error) {
	c, o := &s.cursor, s.outbox
	read := c.done.snapshot
	if n := len(c.windows); n > 0 {
		read = c.windows[n-1].end.snapshot
	}
	if s.highest, err = o.inOrder(ctx, s.reader, read, math.MaxInt64); err != nil || o.payload == "" {
		return err
	}
	waits := o.waits()
	if o.marks == "" {
		done := pg.QuoteLiteral(string(c.done.snapshot))
		waits = "tx >= pg_snapshot_xmin(" + done + ") and not pg_visible_in_snapshot(tx, " + done + ")"
	}
	return pg.InTransaction(ctx, s.reader, func() error {
		if _, err := s.reader.Exec(ctx, patient); err != nil {
			return pg.Describe(err)
		}
		return slot.RefuseEmptiedRows(ctx, s.reader, def, o.payload, waits)
	})
}
