package command

import (
	"context"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// SentBefore returns the position at which a relay of the slot would resume. end is the end of the WAL.
func SentBefore(info *slot.Info, left *checkpoint.Checkpoint, end pglogrepl.LSN) (from pglogrepl.LSN) {
	if info.ConfirmedFlushLSN != nil {
		from = *info.ConfirmedFlushLSN
	}
	if left != nil && left.SystemID == info.SystemID && left.LSN <= end {
		from = max(from, left.LSN) // a crash of the server takes a slot back
	}
	return from
}

// ReplacedBy returns the slot that replaced this one and has published events that a relay of this one would
// repeat, or "".
func ReplacedBy(ctx context.Context, conn *pgx.Conn, info *slot.Info) (string, error) {
	if !info.Exists {
		return "", nil
	}
	left, err := checkpoint.Read(ctx, conn, info.Name)
	if err != nil {
		return "", OptionalStore(err)
	}
	from := SentBefore(info, left, info.CurrentLSN)
	next, err := checkpoint.SuccessorOf(ctx, conn, info.Name, from)
	if err != nil {
		return "", pg.Describe(err)
	}
	if next.LSN <= from { // back at the old name
		return "", nil
	}
	return next.Slot, nil
}
