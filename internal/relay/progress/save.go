package progress

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/sink"
)

const (
	// Interval is how often the checkpoint is written while events flow.
	Interval = time.Second
	// idleBytes is how far the mark may move without an event before it is written all the same.
	// The checkpoint's own WAL must not make the next checkpoint necessary.
	idleBytes = 1 << 20
	// DefaultReserve is the usual Options.Reserve.
	DefaultReserve = 2 * idleBytes
	// waitingInterval is how often the checkpoint is written while Kafka takes no events, to record how old they are.
	waitingInterval = time.Minute
	// cutPatience is how long a save waits for Kafka to acknowledge the events before its position.
	cutPatience = Interval / 2
	// cutPoll is how often the save checks that.
	cutPoll = 5 * time.Millisecond
)

// update is what one save adds to the checkpoint.
type update struct {
	// mark is the position, or zero to keep the stored one.
	mark pglogrepl.LSN
	sink.Progress
}

// progressAt returns the update for a settled position. The caller holds writeLock.
func (c *Checkpointer) progressAt(mark pglogrepl.LSN) update {
	u := update{mark: mark, Progress: c.opt.Kafka.Progress(uint64(mark))}
	u.Exact = u.Exact && !u.Unrecognizable
	return u
}

// save writes a checkpoint, unless almost nothing has changed since the last one.
func (c *Checkpointer) save(ctx context.Context) error {
	if !c.maySave() {
		return nil
	}

	c.awaitCut(ctx, c.claim.Load().tracker)
	return c.WithLock(ctx, func() error {
		claim := c.claim.Load()
		if claim.later != nil || c.ending || !c.maySave() {
			return nil // the sink keeps its progress until it can be written
		}
		c.followLocked()
		mark := claim.mark()
		if position := claim.tracker.CutPosition(); position >= c.Saved() {
			mark = min(mark, position)
		}
		u := update{mark: mark, Progress: sink.Progress{Exact: claim.exact}}
		if claim.Started() { // before that, the sink's progress is the previous claim's
			u = c.progressAt(mark)
		}
		if !claim.held || !c.isWorthSaving(u) {
			return nil
		}
		return c.disableIfUnusable(c.write(ctx, u))
	})
}

func (c *Checkpointer) maySave() bool {
	return c.opt.Kafka != nil && !c.Disabled() && c.confirmer.OnProvenStream() && c.confirmer.PublicationError() == nil
}

// awaitCut chooses the next position after the newest transaction, so that the sink can note its offsets there. It waits
// a moment until that transaction is settled. Only Turn calls it.
func (c *Checkpointer) awaitCut(ctx context.Context, tracker *checkpoint.Tracker) {
	if c.opt.Polls {
		return
	}
	commit := tracker.Cut()
	c.opt.Kafka.Cut(uint64(commit))
	if commit == c.unreachedCut {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, cutPatience)
	defer cancel()
	for tracker.Mark() <= commit {
		if retry.Wait(ctx, cutPoll) != nil {
			c.unreachedCut = commit
			return
		}
	}
}

// isExact reports whether an update may be stored as exact (I13). The caller holds writeLock.
func (c *Checkpointer) isExact(u update) bool {
	if u.mark == 0 {
		u.mark = c.Saved()
	}
	return u.Exact && c.confirmer.staysBefore(u.mark) && len(c.opt.Gaps.Open()) == 0
}

// isWorthSaving reports whether the stored checkpoint lacks something that the next relay needs. The caller holds writeLock.
func (c *Checkpointer) isWorthSaving(u update) bool {
	claim := c.claim.Load()
	saved := c.Saved()
	state := c.opt.Relay.State()
	return c.otherTimeline ||
		len(u.Grown)+len(claim.unsaved) > 0 ||
		c.confirmer.awaitsSave(u.mark) ||
		c.isExact(u) != claim.exact ||
		u.mark >= saved+idleBytes && !c.isWithinIdleReserve(u.mark, state.Server) ||
		c.oneMoreSave && u.mark > saved ||
		c.now().Sub(c.savedAt) >= waitingInterval && state.EventsWait ||
		saved < state.RestartAt && state.RestartAt <= u.mark ||
		!slices.Equal(c.savedTables, state.Tables) ||
		c.savedPublication != "" && c.savedPublication != state.Publication
}

// locked runs a write for a claim. One that has ended may not write: another relay may have published since,
// and newer offsets would hide those events from the next scan.
func (c *Checkpointer) locked(ctx context.Context, claim *Claim, write func() error) error {
	return c.WithLock(ctx, func() error {
		switch {
		case claim != c.claim.Load():
			return errNotOurs
		case c.ending:
			return nil // the mark may be older than that of the last checkpoint
		}
		return write()
	})
}

// write saves an update for the current claim, and whatever that could not save before. The caller holds writeLock.
func (c *Checkpointer) write(ctx context.Context, u update) error {
	// Read before the gaps are: the next relay finds a change again that is noted from here on.
	state := c.opt.Relay.State()
	next := c.opt.Relay.Describe(u.mark)
	claim := c.claim.Load()
	claim.add(u.Progress)
	if c.opt.Gaps.Unwritten() {
		// From the old position the next relay would find the gap again. From a newer one it would not.
		if err := c.opt.Gaps.Sync(ctx); err != nil {
			return fmt.Errorf("checkpoint: %w", err)
		}
	}
	if !claim.held {
		return errNotOurs
	}
	if err := c.keepAdvanced(ctx); err != nil {
		return fmt.Errorf("checkpoint: %w", err)
	}
	idleReserve := c.complete(&next, u, state)
	err := continuity.CallStore(ctx, func(ctx context.Context) error { return c.opt.Store.Save(ctx, next, c.otherHistory) })
	if err != nil {
		return c.explainFailure(fmt.Errorf("checkpoint: %w", err))
	}
	c.noteSaved(&next, state)
	if u.mark > 0 && !c.ending {
		c.idleReserve = idleReserve
		c.saved.Store(uint64(u.mark))
		c.confirmer.limit.Store(uint64(u.mark) + uint64(*next.Ahead))
		c.confirmer.noteSaved(u.mark, u.Unrecognizable)
		c.confirmer.Confirm()
	}
	return nil
}

// complete sets the position, the offsets and the reserve of a checkpoint. It returns the idle reserve among that, or zero.
func (c *Checkpointer) complete(next *checkpoint.Checkpoint, u update, state State) (idleReserve pglogrepl.LSN) {
	claim := c.claim.Load()
	c.foreign = append(c.foreign, c.opt.Kafka.Foreign()...)
	c.foreign = slices.DeleteFunc(c.foreign, func(p checkpoint.Partition) bool {
		_, registered := claim.unsaved[p] // since a write that failed
		return registered
	})
	next.Offsets = maps.Clone(claim.unsaved)
	next.Writes = maps.Clone(claim.writes)
	if u.mark == 0 && !c.otherHistory { // the rest is progress, and waits for its position
		next.Offsets = maps.Clone(u.Grown)
		next.Writes = nil
	}
	idleReserve = c.nextIdleReserve(u.mark, len(next.Offsets) > 0, state.Server)
	ahead := c.lowerLimit(u.mark, max(c.opt.Reserve, idleReserve))
	if c.ending {
		ahead = 0
	}
	next.SystemID = state.History.SystemID
	next.Timeline = state.History.Timeline
	next.LSN = u.mark
	next.Ahead = new(int64(ahead))
	next.Exact = c.isExact(u)
	next.Tables = state.Tables
	next.KafkaCluster = c.cluster
	next.Foreign = c.foreign
	next.Producers = c.producers
	next.OnlyKafkaChanged = c.otherHistory && !c.otherServer
	next.InFlightBytes = claim.inFlight
	if claim.Started() && c.opt.Kafka.ScanSettled(uint64(u.mark)) { // only this claim's stream has published beyond the mark
		next.InFlightBytes = c.opt.Sink.Status().LimitBytes
	}
	return idleReserve
}

// noteSaved remembers what the stored checkpoint has.
func (c *Checkpointer) noteSaved(saved *checkpoint.Checkpoint, state State) {
	c.Enable()
	claim := c.claim.Load()
	claim.inFlight = saved.InFlightBytes
	claim.exact = saved.Exact
	claim.noteSaved(saved.Offsets)
	c.oneMoreSave = len(saved.Offsets) > 0
	if c.oneMoreSave {
		c.opt.OnOffsets()
	}
	c.otherHistory = false
	c.otherServer = false
	c.otherTimeline = false
	c.foreign = nil
	c.savedTables = state.Tables
	c.savedPublication = state.Publication
	c.savedAt = c.now()
}

// explainFailure reacts to a checkpoint that is gone or another relay's.
func (c *Checkpointer) explainFailure(err error) error {
	switch {
	case errors.Is(err, checkpoint.ErrGone):
		c.opt.OnRegained(ErrRegained) // the next claim creates it; until then the relay goes on without
		return fmt.Errorf("%w: %w", checkpoint.ErrNoStore, err)
	case errors.Is(err, checkpoint.ErrTakenOver):
		err = &TakenOverError{err}
		if !c.ending { // otherwise this relay has given the slot away
			c.opt.OnTakenOver(err)
		}
	}
	return err
}
