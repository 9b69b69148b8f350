package relay

import (
	"fmt"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/slot"
)

// A primary keeps its slot when it becomes a standby, and has it still when it is promoted again. The primary in between
// may have run with wal_level = replica. Its WAL then has no rows for logical decoding. From 16 on, PostgreSQL invalidates the
// slot for that. Older versions send nothing of that WAL, and do not say so (I9).

// leftOverGap is the gap of a slot that has not moved while another server was the primary; nil: there is none. The
// session begins at from.
func (b *priorState) leftOverGap(found slot.Found, from pglogrepl.LSN) (*checkpoint.Gap, error) {
	if b.stored == nil || found.Info == nil || found.Info.ServerVersion >= 160000 {
		return nil, nil
	}
	if b.timeline == found.Timeline || b.stored.Timeline == found.Timeline {
		return nil, nil // a relay has decided it
	}
	// The timeline before this one lies between the ends of the last two.
	var ends []pglogrepl.LSN
	for timeline := found.Timeline - 1; timeline > 0 && len(ends) < 2; timeline-- {
		end, ancestor, err := found.Ended(timeline)
		if err != nil {
			return nil, err
		}
		if ancestor {
			ends = append(ends, end)
		}
	}
	if len(ends) < 2 || found.Slot > ends[1] || from >= ends[0] {
		return nil, nil
	}
	gap := b.gapUntil(found, checkpoint.SlotMissing, fmt.Sprintf(
		"another server was the primary from %s on, and the slot did not move meanwhile; if that one had wal_level = replica, PostgreSQL sends none of its events", ends[1]))
	gap.To = ends[0]
	return gap, nil
}
