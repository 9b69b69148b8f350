package snapshot

import (
	"context"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// readNote returns the state of the rows from before the slot. If neither init nor its script has created the slot,
// the first relay checks for such rows in their place.
func (r *Reader) readNote(ctx context.Context) (checkpoint.Snapshot, error) {
	note, unchecked, err := r.Store.SnapshotAtStart(ctx)
	if err != nil || !unchecked || r.ReadOnly || r.Config.Messages() {
		return note, err
	}
	older, err := r.mayHaveOlderRows(ctx)
	if err != nil || !older {
		return note, err
	}
	return checkpoint.SnapshotUndecided, r.Store.NoteUndecided(ctx)
}

// mayHaveOlderRows is false for a slot that cannot be used, which the session reports.
func (r *Reader) mayHaveOlderRows(ctx context.Context) (_ bool, err error) {
	at := r.Hosts.Config()
	defer func() { r.Failed(at, err) }()
	conn, err := r.Spare.Connect(ctx, at, r.Application)
	if err != nil {
		return false, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	p := &r.Config.Postgres
	info, err := slot.Inspect(ctx, conn, p.Slot)
	if err != nil || slot.CheckSlot(info, at.Database) != nil {
		return false, err
	}
	selected, err := r.Outbox.Select(ctx, conn)
	if pg.IsPassing(err) { // the session reports what is wrong with the selection
		return false, err
	}
	return catalog.MayHaveOlderRows(ctx, conn, p.Slot, p.Publication, selected.Tables)
}
