package checkpoint

import (
	"context"

	"github.com/jackc/pgx/v5"
)

// ForeseeGap returns what a backfill needs of the gap that a new slot would get, without noting it. systemID is
// the server's.
func ForeseeGap(ctx context.Context, conn *pgx.Conn, slot, systemID string) (Gap, error) {
	gap := Gap{Slot: slot, Reason: SlotMissing}
	c, err := Read(ctx, conn, slot)
	if err != nil || c == nil {
		return gap, err
	}
	gap.From, gap.PublishedBefore, gap.Offsets = max(c.LSN, c.Began), c.PublishedBefore, c.Older
	if c.SystemID != "" && c.SystemID != systemID && !c.Original {
		gap.Reason, gap.PublishedBefore = AnotherCluster, ""
	}
	err = conn.QueryRow(ctx, `select recent, not `+notFromDump+` from walpost.checkpoint where slot = $1`, slot).Scan(&gap.Recent, &gap.Copied)
	return gap, noStore(err)
}
