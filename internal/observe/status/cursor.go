package status

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/observe/health"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/relay/poll"
	"github.com/walpost/walpost/internal/source"
	"github.com/walpost/walpost/slot"
)

// queryCursor inspects the cursor of a relay that polls, and counts the rows that wait.
func (g *Gatherer) queryCursor(ctx context.Context, conn *pgx.Conn, f *health.Facts) (err error) {
	f.Tables = rows.SlotTables(g.Config.Postgres.Tables)
	if f.Cursor, err = checkpoint.ReadCursor(ctx, conn, f.Name); err != nil {
		return pg.Describe(err)
	}
	if f.Cursor == nil {
		f.CursorErr = poll.Missing(ctx, conn, f.Name)
		return nil
	}
	if _, _, of := checkpoint.ShareOf(f.Name); of > 1 {
		f.Owner, _ = checkpoint.ReadWorker(ctx, conn, f.Cursor.Owner) // without it, events that wait for long show a fault
	}
	if f.Owner.Instance = f.Cursor.Owner; f.Clone != nil {
		return nil
	}
	if !f.Cursor.Held { // else a relay has accepted table and cursor, and its configuration may differ
		err = source.CheckCursor(ctx, conn, g.Config)
	}
	if err == nil {
		f.Waiting, f.WaitingSince, err = poll.Waiting(ctx, conn, f.Name, f.Tables[0], source.KeyOf(g.Config), health.MostWaiting)
	}
	if errors.Is(err, slot.ErrTable) || relay.NeedsDecision(err) {
		f.CursorErr, err = err, nil
	}
	return err
}
