package progress

import (
	"context"
	"maps"
	"sync/atomic"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/sink"
)

// Claim is the state of one claim of the checkpoint. It ends when the Checkpointer gets the next one.
type Claim struct {
	tracker *checkpoint.Tracker
	mark    func() pglogrepl.LSN

	started    atomic.Bool
	attached   atomic.Bool // it has had a stream
	unrecorded atomic.Bool // it started while the checkpoint was unusable

	// The Checkpointer's writeLock guards the rest.
	held     bool
	later    func(context.Context) error // claims the checkpoint after a start without it, or is nil
	unsaved  map[checkpoint.Partition]int64
	writes   map[checkpoint.Partition]checkpoint.Write // of unsaved
	stored   map[checkpoint.Partition]int64            // the offsets that it has saved
	inFlight int64                                     // the checkpoint's InFlightBytes
	exact    bool                                      // the last save was exact, or before the first one, the scan's offsets are
}

// NewClaim returns a claim for the events of a tracker. mark returns the position at which a successor may begin, which
// is at most the tracker's mark. replacement is the Replacement of the previous claim.
func NewClaim(tracker *checkpoint.Tracker, mark func() pglogrepl.LSN, replacement map[checkpoint.Partition]int64) *Claim {
	c := &Claim{
		tracker: tracker, mark: mark, unsaved: make(map[checkpoint.Partition]int64), stored: make(map[checkpoint.Partition]int64),
		writes: make(map[checkpoint.Partition]checkpoint.Write),
	}
	maps.Copy(c.unsaved, replacement)
	return c
}

// Start notes that the deduplication scan has ended, so that the sink's progress belongs to this claim.
func (c *Claim) Start() { c.started.Store(true) }

// Started reports whether Start was called.
func (c *Claim) Started() bool { return c.started.Load() }

// add keeps offsets until they are stored.
func (c *Claim) add(progress sink.Progress) {
	for p, offset := range progress.Grown {
		if was, ok := c.unsaved[p]; ok && was >= offset {
			continue
		}
		c.unsaved[p] = offset
		if write, known := progress.Writes[p]; known {
			c.writes[p] = write
		}
	}
}

// noteSaved takes the offsets of a successful save.
func (c *Claim) noteSaved(offsets map[checkpoint.Partition]int64) {
	for p, offset := range offsets {
		if c.unsaved[p] == offset {
			c.forget(p)
		}
		c.stored[p] = offset
	}
}

// forget drops what is known of a partition.
func (c *Claim) forget(p checkpoint.Partition) {
	delete(c.unsaved, p)
	delete(c.writes, p)
	delete(c.stored, p)
}
