package relay

import (
	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/internal/relay/continuity"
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
func (c *checkpointer) emptySegmentSize(mark pglogrepl.LSN) pglogrepl.LSN {
	info := c.monitor.Latest().Info
	if c.opt.Source.Polls || info == nil || info.SegmentBytes <= 0 || mark%pglogrepl.LSN(info.SegmentBytes) >= idleSegmentBytes {
		return 0
	}
	return pglogrepl.LSN(info.SegmentBytes)
}

// isWithinIdleReserve reports whether the mark follows a segment switch, and can be confirmed without a save.
func (c *checkpointer) isWithinIdleReserve(mark pglogrepl.LSN) bool {
	return c.idleReserve > 0 && c.emptySegmentSize(mark) > 0 && uint64(mark) <= c.confirmLimit.Load()
}

// nextIdleReserve returns the reserve for a save that only a segment switch has caused, and otherwise zero.
func (c *checkpointer) nextIdleReserve(mark pglogrepl.LSN, progress bool) pglogrepl.LSN {
	saved, size := pglogrepl.LSN(c.saved.Load()), c.emptySegmentSize(mark)
	switch {
	case mark == 0: // the stored position stays, and the slot may have used its reserve
		return c.idleReserve
	case progress || size == 0 || saved == 0 || mark < saved+checkpointBytes:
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
func (c *checkpointer) lowerLimit(mark, ahead pglogrepl.LSN) pglogrepl.LSN {
	if mark == 0 && c.idleReserve == 0 {
		return max(ahead, c.aheadOfStored())
	}
	limit := c.confirmLimit.Load()
	if c.idleReserve == 0 || mark == 0 || limit <= uint64(mark+ahead) {
		return ahead
	}
	c.confirmLimit.CompareAndSwap(limit, uint64(mark+ahead)) // keeps a concurrent confirmNone
	return max(mark+ahead, c.confirmer.newest()) - mark
}

// aheadOfStored returns the reserve that accounts for what was confirmed beyond the stored position, or zero.
func (c *checkpointer) aheadOfStored() pglogrepl.LSN {
	stored, slotAt := pglogrepl.LSN(c.saved.Load()), c.confirmer.newest()
	if claim := c.lastClaim.Load(); claim != nil {
		stored = max(stored, claim.LSN)
	}
	if stored == 0 || slotAt <= stored {
		return 0
	}
	return continuity.AheadFor(stored, slotAt, c.opt.Source.Reserve)
}
