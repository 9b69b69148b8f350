package progress

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/slot"
)

// ErrClaimedBetween says that another relay claimed the checkpoint between our read and our claim, as when
// this process was frozen. It may have published events from beyond the WAL's end that this session knows.
var ErrClaimedBetween = fmt.Errorf("another relay may have used the slot since this relay connected: %w", net.ErrClosed)

// Taken is the result of Take.
type Taken struct {
	// Stored is the checkpoint, or nil.
	Stored *checkpoint.Checkpoint
	// Exact reports that the previous relay left exact offsets, and that nobody has claimed the checkpoint in between.
	Exact bool

	later func(context.Context) error // see Claim
}

// Take claims the checkpoint for the current Claim, which begins at h. It claims only the epoch of before, because this
// relay may have lost the slot since it read that, and would stop the one that has it. If the checkpoint has been
// unwritable for too long, Take returns before, which is older but right, and a later Turn makes the claim.
func (c *Checkpointer) Take(ctx context.Context, h slot.History, cluster string, before *checkpoint.Checkpoint) (Taken, error) {
	if c.standby.Swap(false) {
		c.opt.Kafka.Lost() // see noteLost; the scan finds the losses that are still there
	}
	if c.Disabled() {
		c.startUnrecorded(h.LSN)
		return Taken{Stored: before}, nil
	}
	stored, err := c.claimAfter(ctx, before.Claims(), h, cluster, before)
	switch {
	case errors.Is(err, checkpoint.ErrTakenOver):
		return Taken{}, ErrClaimedBetween
	case err != nil && !c.GoOnWithout(err):
		return Taken{}, err
	case err != nil:
		c.confirmer.limit.Store(uint64(max(h.LSN, before.Position(), confirmNone)))
		later := func(ctx context.Context) error {
			_, err := c.claimAfter(ctx, checkpoint.AnyEpoch, h, cluster, before)
			return err
		}
		return Taken{Stored: before, later: later}, nil
	case stored == nil:
		return Taken{}, nil
	case stored.LSN > 0:
		c.confirmer.limit.Store(uint64(max(h.LSN, stored.LSN) + c.opt.Reserve))
	}
	switch {
	case stored.Epoch > before.Claims()+1: // between the claim and its read
		return Taken{}, ErrClaimedBetween
	case stored.SystemID == h.SystemID && stored.LSN > h.LSN && stored.LSN > before.Position():
		return Taken{}, errCheckpointMoved
	}
	return Taken{Stored: stored, Exact: stored.IsExactIn(stored.Epoch - 1)}, nil
}

// claimAfter claims the checkpoint, and reads it again: the predecessor went on until it lost the slot.
// From here on, a predecessor that is frozen can register no partition, and so writes to no new one.
func (c *Checkpointer) claimAfter(ctx context.Context, epoch int64, h slot.History, cluster string, before *checkpoint.Checkpoint) (*checkpoint.Checkpoint, error) {
	call, cancel := context.WithTimeout(ctx, continuity.StoreTimeout)
	defer cancel()
	ahead := int64(c.opt.Reserve)
	if before != nil && h.LSN > before.LSN && !c.opt.Gaps.Unwritten() {
		ahead += int64(h.LSN - before.LSN) // the slot is there already, and rightly so
	}
	of := checkpoint.Checkpoint{SystemID: h.SystemID, Timeline: h.Timeline, KafkaCluster: cluster, Ahead: &ahead}
	stored, err := c.opt.Store.ClaimAfter(call, epoch, of, c.opt.Instance)
	if errors.Is(err, checkpoint.ErrNoStore) {
		if err := c.beginWithout(ctx, before, err); err != nil {
			return nil, err
		}
		c.WarnIfDisabled()
		c.startUnrecorded(h.LSN)
		return before, nil // the role may still read what was left
	}
	if err != nil {
		return nil, err
	}
	made := continuity.Claim{Instance: c.opt.Instance, Epoch: stored.Claims(), LSN: stored.Position(), Uncontested: stored == nil || stored.Epoch == before.Claims()+1}
	if last := c.lastClaim.Load(); last != nil && stored == nil {
		made.Epoch = last.Epoch
	}
	if before.Claims() > 0 && before.Owner != c.opt.Instance && !c.claim.Load().attached.Load() {
		c.confirmer.forget() // the tables are read, so this claim says nothing of where the other instance left the slot
	}
	c.lastClaim.Store(&made)
	c.historyHidden.Store(false)
	return stored, nil
}

// startUnrecorded notes that the claim starts at a position without a checkpoint.
func (c *Checkpointer) startUnrecorded(at pglogrepl.LSN) {
	c.claim.Load().unrecorded.Store(true)
	c.unrecordedFrom.Store(uint64(at))
}

// claimLater claims the checkpoint if Take could not.
func (c *Checkpointer) claimLater(ctx context.Context) error {
	return c.WithLock(ctx, func() error {
		claim := c.claim.Load()
		if claim.later == nil || !c.confirmer.OnProvenStream() { // without the slot, it may be another relay's
			return nil
		}
		if err := claim.later(ctx); err != nil {
			return err
		}
		claim.later = nil
		claim.held = true
		return nil
	})
}

// Scan is what the plan of a deduplication scan implies for the stored checkpoint.
type Scan struct {
	// Offsets are where the scan begins.
	Offsets map[checkpoint.Partition]int64
	// Producers are those of the checkpoint, if it counts.
	Producers []checkpoint.Producer
	// OtherHistory says that the checkpoint is of another server or Kafka cluster, and is to be replaced.
	OtherHistory bool
	// OtherServer says that its position is not one of this server.
	OtherServer bool
	// KeepOffsets says that a replacement gets Offsets.
	KeepOffsets bool
	// InFlightBytes is that of the checkpoint while it covers both the scanned records and this claim's.
	InFlightBytes int64
}

// Adopt lets the current Claim write checkpoints.
func (c *Checkpointer) Adopt(taken Taken, scan Scan, h slot.History, cluster string) {
	c.writeLock.Lock()
	defer c.writeLock.Unlock()
	claim := c.claim.Load()
	c.otherHistory = c.otherHistory || scan.OtherHistory
	c.otherServer = c.otherServer || scan.OtherServer
	if scan.KeepOffsets && c.otherHistory {
		clear(claim.unsaved)
		maps.Copy(claim.unsaved, scan.Offsets)
	}
	if taken.Stored != nil && taken.Stored.Timeline != h.Timeline {
		c.otherTimeline = true
		c.confirmer.limit.Store(confirmNone)
	}
	switch {
	case cluster != "":
		c.cluster = cluster
	case taken.Stored != nil && c.cluster == "":
		c.cluster = taken.Stored.KafkaCluster // it may get its id later, and be another one
	}
	c.producers = scan.Producers
	claim.held = taken.later == nil
	claim.later = taken.later
	claim.inFlight = scan.InFlightBytes
}

// ExpectExact says that the scan begins at exact offsets, so that the saves during the start keep them exact.
func (c *Checkpointer) ExpectExact() {
	c.writeLock.Lock()
	defer c.writeLock.Unlock()
	c.claim.Load().exact = true
}

// Producers returns the producers that may have written after the stored offsets.
func (c *Checkpointer) Producers() []checkpoint.Producer {
	c.writeLock.Lock()
	defer c.writeLock.Unlock()
	return slices.Clone(c.producers)
}

// SetProducers replaces them in the next save. Nil says that they are not known.
func (c *Checkpointer) SetProducers(ctx context.Context, producers []checkpoint.Producer) error {
	return c.WithLock(ctx, func() error {
		c.producers = slices.Clone(producers)
		return nil
	})
}
