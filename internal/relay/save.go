package relay

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/sink"
)

// save writes a checkpoint, unless almost nothing has changed since the last one.
func (c *checkpointer) save(ctx context.Context) error {
	if c.kafka == nil || c.disabled() || !c.confirmer.onProvenStream() || c.confirmer.publicationError() != nil {
		return nil
	}
	if err := c.writeLock.LockContext(ctx); err != nil {
		return err
	}
	defer c.writeLock.Unlock()
	t := c.current()
	if t.claim.later != nil || c.ending {
		return nil // the sink keeps its progress until it can be written
	}
	c.followLocked()
	mark := t.confirmable()
	grown := c.kafka.Progress(uint64(mark))
	if !t.claim.held || len(t.claim.unsaved) == 0 && !c.changed(mark, grown) {
		return nil
	}
	err := c.writeLocked(ctx, mark, grown)
	if errors.Is(err, checkpoint.ErrNoStore) {
		c.disable(err)
		return nil
	}
	return err
}

// follow notes that the standby of the last session has reached a newer timeline while the relay read its slot.
func (c *checkpointer) follow() {
	if c.opt.Source.Follows != nil && c.opt.Source.Follows() > 0 {
		c.writeLock.Lock()
		defer c.writeLock.Unlock()
		c.followLocked()
	}
}

func (c *checkpointer) followLocked() {
	if follows := c.opt.Source.Follows; follows != nil && c.status.follow(follows()) {
		c.otherTimeline = true
	}
}

// changed reports whether the stored checkpoint lacks something that the next relay needs. The caller
// holds writeLock.
func (c *checkpointer) changed(mark pglogrepl.LSN, grown map[sink.Partition]int64) bool {
	saved := pglogrepl.LSN(c.saved.Load())
	return c.otherTimeline ||
		len(grown) > 0 ||
		mark >= saved+checkpointBytes && !c.isWithinIdleReserve(mark) ||
		c.oneMoreSave && mark > saved ||
		c.now().Sub(c.savedAt) >= waitingInterval && c.backlog.eventsWait() ||
		c.publication.hasPassed(saved, mark) ||
		!slices.Equal(c.savedTables, c.tables.entries()) ||
		c.savedPublication != "" && c.savedPublication != c.publication.state()
}

// write saves offsets, and whatever the term could not save before.
func (c *checkpointer) write(ctx context.Context, t *term, mark pglogrepl.LSN, offsets map[sink.Partition]int64) error {
	return c.locked(ctx, t, func() error { return c.writeLocked(ctx, mark, offsets) })
}

// writeProgress saves the term's mark, and the offsets up to it.
func (c *checkpointer) writeProgress(ctx context.Context, t *term) error {
	return c.locked(ctx, t, func() error {
		mark := t.confirmable()
		return c.writeLocked(ctx, mark, c.kafka.Progress(uint64(mark)))
	})
}

// locked runs a write for a term. One that has ended may not write: another relay may have published since,
// and newer offsets would hide those events from the next scan.
func (c *checkpointer) locked(ctx context.Context, t *term, write func() error) error {
	if err := c.writeLock.LockContext(ctx); err != nil {
		return err
	}
	defer c.writeLock.Unlock()
	switch {
	case t.ended():
		return errNotOurs
	case c.ending:
		return nil // the mark may be older than that of the last checkpoint
	}
	return write()
}

// writeLocked writes for the current term. The caller holds writeLock.
func (c *checkpointer) writeLocked(ctx context.Context, mark pglogrepl.LSN, offsets map[sink.Partition]int64) error {
	// Read before the gaps are: the next relay finds a change again that is noted from here on.
	publication, publicationMark := c.publication.state(), c.publication.mark()
	if c.gaps.Unwritten() {
		// From the old position the next relay would find the gap again. From a newer one it would not.
		if err := c.gaps.Sync(ctx); err != nil {
			return fmt.Errorf("checkpoint: %w", err)
		}
	}
	claim := &c.current().claim
	claim.add(offsets)
	if !claim.held {
		return errNotOurs
	}
	if err := c.keepAdvanced(ctx); err != nil {
		return fmt.Errorf("checkpoint: %w", err)
	}
	c.foreign = append(c.foreign, c.kafka.Foreign()...)
	c.foreign = slices.DeleteFunc(c.foreign, func(p checkpoint.Partition) bool {
		_, registered := claim.unsaved[p] // since a write that failed
		return registered
	})
	saving := claim.unsaved
	if mark == 0 && !c.otherHistory { // the rest is progress, and waits for its position
		saving = offsets
	}
	progress, tables, h := len(saving) > 0, c.tables.entries(), c.status.history()
	idleReserve := c.nextIdleReserve(mark, progress)
	ahead := c.lowerLimit(mark, max(c.opt.Source.Reserve, idleReserve))
	if c.ending {
		ahead = 0
	}
	next := checkpoint.Checkpoint{
		SystemID: h.SystemID, Timeline: h.Timeline, LSN: mark, KafkaCluster: c.cluster, Offsets: maps.Clone(saving), Foreign: c.foreign,
		Producers: c.producers, Publication: publicationMark, Tables: tables, Ahead: new(int64(ahead)), Unpublished: c.backlog.unpublished(), Recent: c.recent.settled(mark, c.opt.Translator.Tables()),
		InFlightBytes: c.inFlightAfter(mark), OnlyKafkaChanged: c.otherHistory && !c.otherServer,
	}
	if err := continuity.CallStore(ctx, func(ctx context.Context) error { return c.opt.Store.Save(ctx, next, c.otherHistory) }); err != nil {
		return c.notSaved(fmt.Errorf("checkpoint: %w", err))
	}

	c.noteWritten()
	claim.inFlight = next.InFlightBytes
	if progress {
		c.topicIDs.NoteProgress()
	}
	maps.DeleteFunc(claim.unsaved, func(p checkpoint.Partition, offset int64) bool {
		saved, ok := saving[p]
		return ok && saved == offset
	})
	c.otherHistory, c.foreign, c.savedTables, c.savedPublication = false, nil, tables, publication
	c.otherServer = false
	c.otherTimeline, c.oneMoreSave, c.savedAt = false, progress, c.now()
	if mark > 0 && !c.ending {
		c.idleReserve = idleReserve
		c.saved.Store(uint64(mark))
		c.confirmLimit.Store(uint64(mark + ahead))
		c.confirmer.confirm()
	}
	return nil
}

// inFlightAfter returns the InFlightBytes of a checkpoint at mark. The caller holds writeLock.
func (c *checkpointer) inFlightAfter(mark pglogrepl.LSN) int64 {
	t := c.current()
	if t.started.Load() && c.kafka.ScanSettled(uint64(mark)) { // only this term's stream has published beyond the mark
		return c.sink.Status().LimitBytes
	}
	return t.claim.inFlight
}

// notSaved reacts to a checkpoint that is gone or another relay's.
func (c *checkpointer) notSaved(err error) error {
	switch {
	case errors.Is(err, checkpoint.ErrGone):
		c.restartSession(errRegained) // the next term claims it; until then the relay goes on without
		return fmt.Errorf("%w: %w", checkpoint.ErrNoStore, err)
	case errors.Is(err, checkpoint.ErrTakenOver):
		err = &TakenOverError{err}
		if !c.ending { // else we have given the slot away
			c.takenOver(err)
		}
	}
	return err
}

func (c *claim) add(offsets map[sink.Partition]int64) {
	if c.unsaved == nil {
		c.unsaved = map[checkpoint.Partition]int64{}
	}
	for p, offset := range offsets {
		if was, ok := c.unsaved[p]; !ok || was < offset {
			c.unsaved[p] = offset
		}
	}
}

// noteDelivered saves that everything below lsn, where a new slot begins, is delivered. Without that the
// next relay begins with the same rows. final says that none of these events can come again, so the next
// scan need not cover them. Otherwise it begins at grown, which may be nil.
func (c *checkpointer) noteDelivered(ctx context.Context, t *term, lsn pglogrepl.LSN, final bool, grown map[sink.Partition]int64) {
	if c.kafka == nil || c.disabled() {
		return
	}
	if final {
		grown = c.kafka.Progress(uint64(lsn) + 1)
	}
	if err := c.write(ctx, t, lsn, grown); err != nil && ctx.Err() == nil {
		c.log.Warn("cannot write the checkpoint", zap.Error(err))
	}
}

// register is called by the sink before it first writes to partitions.
func (t *term) register(ctx context.Context, offsets map[sink.Partition]int64) error {
	c := t.checkpointer
	ends := make(map[client.Partition]int64)
	for p, end := range offsets {
		c.noteTopic(p.Topic)
		if end > 0 {
			ends[p] = end
		}
	}
	if t.opt.Placement != nil {
		t.opt.Placement.Add(ends)
	}
	// Between sessions it is not known whether the server still has the WAL of our position. Then the
	// mark is zero, and the stored one stays.
	var mark pglogrepl.LSN
	if t.confirmer.onProvenStream() {
		mark = t.confirmable()
	}
	err := c.write(ctx, t, mark, offsets)
	if errors.Is(err, checkpoint.ErrNoStore) {
		c.disable(err) // privileges were revoked
		return nil
	}
	if err != nil && c.goOnWithout(err) {
		return nil
	}
	return err
}

// registerProducers is called by the sink before it first writes under a producer id or epoch, and when
// the older ones need not be known any more.
func (c *checkpointer) registerProducers(ctx context.Context, producers []sink.Producer) error {
	if err := c.writeLock.LockContext(ctx); err != nil {
		return err
	}
	c.producers = slices.Clone(producers)
	c.writeLock.Unlock()
	return c.current().register(ctx, nil)
}
