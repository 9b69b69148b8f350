package progress

import (
	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/slot"
)

// With archive_timeout, PostgreSQL switches to a new WAL segment after any write. That moves the mark beyond the
// reserve, and the save that its confirmation waits for (I4) is the next write. To let the server come to rest, such a
// save stores a larger reserve. A switch is recognized by the position, because a standby does not know the primary's settings.
//
// The callers of the methods in this file hold writeLock.
const (
	// idleSegments covers the switch after a save, and those after the server's next two checkpoints.
	idleSegments = 3
	// idleSegmentBytes bounds what an idle server writes to a new segment.
	idleSegmentBytes = 64 << 10
)

// emptySegmentSize returns the size of the mark's WAL segment if that is almost empty, and otherwise zero.
func (c *Checkpointer) emptySegmentSize(mark pglogrepl.LSN, info *slot.Info) pglogrepl.LSN {
	if c.opt.Polls || info == nil || info.SegmentBytes <= 0 || mark%pglogrepl.LSN(info.SegmentBytes) >= idleSegmentBytes {
		return 0
	}
	return pglogrepl.LSN(info.SegmentBytes)
}

// isWithinIdleReserve reports whether the mark follows a segment switch, and can be confirmed without a save.
func (c *Checkpointer) isWithinIdleReserve(mark pglogrepl.LSN, server *slot.Info) bool {
	return c.idleReserve > 0 && c.emptySegmentSize(mark, server) > 0 && uint64(mark) <= c.confirmer.limit.Load()
}

// nextIdleReserve returns the reserve for a save that only a segment switch has caused, and otherwise zero.
func (c *Checkpointer) nextIdleReserve(mark pglogrepl.LSN, progress bool, server *slot.Info) pglogrepl.LSN {
	saved, size := c.Saved(), c.emptySegmentSize(mark, server)
	switch {
	case mark == 0: // the stored position stays, and the slot may have used its reserve
		return c.idleReserve
	case progress || size == 0 || saved == 0 || mark < saved+idleBytes:
		return 0
	}
	used := mark % size
	if c.idleReserve > 0 {
		// Renewed reserves end at the same position for all relays of a server, which would otherwise wake each other in turn.
		used = mark % ((idleSegments + 1) * size)
	}
	return idleSegments*size + idleSegmentBytes - used
}

// lowerLimit withdraws an idle reserve before a smaller one is saved, so that the slot never exceeds the stored reserve.
// It returns the reserve to save, which includes what was confirmed since the mark was read, or for a save
// without a position, since the stored one.
func (c *Checkpointer) lowerLimit(mark, ahead pglogrepl.LSN) pglogrepl.LSN {
	if mark == 0 && c.idleReserve == 0 {
		return max(ahead, c.aheadOfStored())
	}
	limit := c.confirmer.limit.Load()
	if c.idleReserve == 0 || mark == 0 || limit <= uint64(mark+ahead) {
		return ahead
	}
	c.confirmer.limit.CompareAndSwap(limit, uint64(mark+ahead)) // keeps a concurrent confirmNone
	return max(mark+ahead, c.confirmer.Newest()) - mark
}

// aheadOfStored returns the reserve that accounts for what was confirmed beyond the stored position, or zero.
func (c *Checkpointer) aheadOfStored() pglogrepl.LSN {
	stored, slotAt := c.Saved(), c.confirmer.Newest()
	if claim := c.lastClaim.Load(); claim != nil {
		stored = max(stored, claim.LSN)
	}
	if stored == 0 || slotAt <= stored {
		return 0
	}
	return continuity.AheadFor(stored, slotAt, c.opt.Reserve)
}
