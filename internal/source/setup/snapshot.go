package setup

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// noteOwed notes that a snapshot is owed, so that the slot can be created before it. If the slot must not be
// created now, later says why. server is where the slot belongs.
func noteOwed(ctx context.Context, conn, server *pgx.Conn, opt Options, info *slot.Info) (later string, err error) {
	if opt.NoSlot {
		return "snapshot.mode=initial_only needs no slot", nil
	}
	if holder, _ := pg.Holder(ctx, server, pg.SnapshotLock+opt.Slot); holder != "" { // its temporary slot has events that a new one would lack
		return "a relay is running the snapshot, and creates the slot", nil
	}
	left, err := read(ctx, conn, opt.Slot)
	if err != nil {
		return "", err
	}
	if left.Known() {
		return problem.Do("an earlier slot of this name is gone; the relay creates a new one, or asks for %q if events may be missing", walpost.Recover).With(opt.RelayFlags).String(), nil
	}
	if opt.Wider && left == nil { // a connector may have been taken over under another slot name
		others, err := neighbours(ctx, conn, opt.Slot, opt.Tables)
		if err != nil {
			return "", err
		}
		for _, other := range others {
			if i, err := slot.Inspect(ctx, conn, other.Slot); err != nil {
				return "", err
			} else if i.Exists && !i.Active {
				return fmt.Sprintf("the inactive slot %q has published these tables; the relay asks which slot to use", other.Slot), nil
			}
		}
	}
	switch err := checkpoint.NoteOwed(ctx, conn, opt.Slot, info.SystemID); {
	case errors.Is(err, checkpoint.ErrNoStore):
		return "without walpost's tables, the relay creates it after the snapshot; an event whose row is deleted before then can be lost", nil
	case err != nil:
		return "", failed("record that a snapshot is owed", err)
	}
	return "", nil
}

// owedSQL is noteOwed for the printed script. It changes nothing once the slot exists or a relay has run.
func owedSQL(name string) string {
	return "update walpost.checkpoint set snapshot = 'begun' where slot = " + pg.QuoteLiteral(name) + " and epoch = 0 and next_lsn is null\n" +
		"  and not exists (select from pg_replication_slots where slot_name = slot)"
}
