package status

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/slot"
)

// ReadSnapshot returns the state of the initial snapshot. conn leads to the slot's server, and hasGaps says that a gap
// is open. If the slot is missing, a state other than the empty one means that the relay has yet to create it.
func ReadSnapshot(ctx context.Context, conn *pgx.Conn, info *slot.Info, hasGaps bool) (diagnose.SnapshotState, error) {
	owed, err := checkpoint.Owed(ctx, conn, info.Name)
	if err == nil && !info.Exists {
		var c *checkpoint.Checkpoint
		if c, err = checkpoint.Read(ctx, conn, info.Name); c.Known() && max(c.LSN, c.Began) > 0 {
			return "", nil // the slot has existed, and its loss is a fault
		}
	}
	if err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		return "", err
	}
	if !info.Active && (owed || !hasGaps) { // a backfill takes the same lock
		if holder, _ := pg.Holder(ctx, conn, pg.SnapshotLock+info.Name); holder != "" && slot.SnapshotLocked(ctx, conn, info.Name) == nil {
			return diagnose.SnapshotRunning, nil
		}
	}
	if owed {
		return diagnose.SnapshotOwed, nil
	}
	return "", nil
}

// querySnapshot adds the state of the initial snapshot to the facts of a slot.
func querySnapshot(ctx context.Context, conn *pgx.Conn, f *diagnose.Facts) (err error) {
	if f.Snapshot, err = ReadSnapshot(ctx, conn, f.Slot, len(f.Gaps) > 0); f.Snapshot == "" {
		return err
	}
	if errors.Is(f.SlotErr, slot.ErrNotFound) {
		f.SlotErr = nil
	}
	if f.ActiveInstance() != "" && slot.OnlyPrinted(f.Slot) == nil { // it streams without the snapshot, as when it cannot read the note
		f.Older = true
	}
	c, err := checkpoint.Read(ctx, conn, f.Slot.Name)
	if c == nil {
		return checkpoint.IgnoreNoStore(err)
	}
	if p := stored.ParseSnapshotProgress(c.SnapshotProgress); p != nil {
		f.SnapshotDone = &diagnose.SnapshotProgress{Rows: p.Rows, Total: p.Total}
	}
	return nil
}
