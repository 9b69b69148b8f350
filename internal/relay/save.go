package relay

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/sink"
)

// save writes a checkpoint, unless almost nothing has changed since the last one.
func (r *recovery) save(ctx context.Context) error {
	if r.sink == nil || r.disabled() || !r.confirmer.onProvenStream() || r.confirmer.publicationError() != nil {
		return nil
	}
	if err := r.writeLock.LockContext(ctx); err != nil {
		return err
	}
	defer r.writeLock.Unlock()
	if r.pendingClaim != nil || r.ending {
		return nil // the sink keeps its progress until it can be written
	}
	r.followLocked()
	mark := r.tracker.Mark()
	grown := r.sink.Progress(uint64(mark))
	if !r.mayWrite || !r.changed(mark, grown) {
		return nil
	}
	err := r.writeLocked(ctx, mark, grown)
	if errors.Is(err, checkpoint.ErrNoStore) {
		r.disable(err)
		return nil
	}
	return err
}

// follow notes that the standby of the last session has come to a newer timeline, while the relay read its slot.
func (r *recovery) follow() {
	if r.opt.Follows != nil && r.opt.Follows() > 0 {
		r.writeLock.Lock()
		defer r.writeLock.Unlock()
		r.followLocked()
	}
}

func (r *recovery) followLocked() {
	if follows := r.opt.Follows; follows != nil && r.status.follow(follows()) {
		r.otherTimeline = true
	}
}

// changed says whether the stored checkpoint lacks something that the next relay needs. The caller
// holds writeLock.
func (r *recovery) changed(mark pglogrepl.LSN, grown map[sink.Partition]int64) bool {
	saved := pglogrepl.LSN(r.saved.Load())
	return r.otherTimeline ||
		len(grown) > 0 || len(r.unsaved) > 0 ||
		mark >= saved+checkpointBytes ||
		r.oneMoreSave && mark > saved ||
		r.now().Sub(r.savedAt) >= waitingInterval && r.backlog.eventsWait() ||
		r.publication.hasPassed(saved, mark) ||
		!slices.Equal(r.savedTables, r.tables.entries()) ||
		r.savedPublication != "" && r.savedPublication != r.publication.state()
}

// write saves offsets and whatever could not be saved before.
func (r *recovery) write(ctx context.Context, mark pglogrepl.LSN, offsets map[sink.Partition]int64) error {
	if err := r.writeLock.LockContext(ctx); err != nil {
		return err
	}
	defer r.writeLock.Unlock()
	if r.ending {
		return nil // mark may be older than that of the last checkpoint
	}
	return r.writeLocked(ctx, mark, offsets)
}

// writeLocked is write for a caller that holds writeLock.
func (r *recovery) writeLocked(ctx context.Context, mark pglogrepl.LSN, offsets map[sink.Partition]int64) error {
	// Read before the gaps are looked at: a change that is noted from here on is found again by the next relay.
	publication, publicationMark := r.publication.state(), r.publication.mark()
	if r.gaps.unwritten() {
		// The gap is written before the position moves. From the old position, the next relay
		// would find the gap again. From a newer one it would not.
		if err := r.gaps.update(ctx); err != nil {
			return fmt.Errorf("checkpoint: %w", err)
		}
	}
	if r.unsaved == nil {
		r.unsaved = map[checkpoint.Partition]int64{}
	}
	for p, offset := range offsets {
		if was, ok := r.unsaved[checkpoint.Partition(p)]; !ok || was < offset {
			r.unsaved[checkpoint.Partition(p)] = offset
		}
	}
	if !r.mayWrite {
		return errNotOurs
	}
	if err := r.keepAdvanced(ctx); err != nil {
		return fmt.Errorf("checkpoint: %w", err)
	}
	for _, p := range r.sink.Foreign() {
		r.foreign = append(r.foreign, checkpoint.Partition(p))
	}
	r.foreign = slices.DeleteFunc(r.foreign, func(p checkpoint.Partition) bool {
		_, registered := r.unsaved[p] // since a write that failed
		return registered
	})
	h := r.status.history()
	call, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	saving := r.unsaved
	if mark == 0 && !r.otherHistory { // the rest is progress, and waits for its position
		saving = make(map[checkpoint.Partition]int64, len(offsets))
		for p, offset := range offsets {
			saving[checkpoint.Partition(p)] = offset
		}
	}
	progress, tables := len(saving) > 0, r.tables.entries()
	ahead := int64(r.opt.Reserve)
	if r.ending {
		ahead = 0
	}
	err := r.opt.Store.Save(call, checkpoint.Checkpoint{
		SystemID: h.SystemID, Timeline: h.Timeline, LSN: mark, KafkaCluster: r.cluster, Offsets: maps.Clone(saving), Foreign: r.foreign,
		Producers: r.producers, Publication: publicationMark, Tables: tables, Ahead: &ahead, Unpublished: r.backlog.unpublished(), Recent: r.recent.settled(mark, r.opt.Translator.Tables()),
	}, r.otherHistory)
	if err != nil {
		err = fmt.Errorf("checkpoint: %w", err)
		if errors.Is(err, checkpoint.ErrGone) {
			r.restartSession(errRegained) // the next session claims the checkpoint; until then the relay goes on without it
			return fmt.Errorf("%w: %w", checkpoint.ErrNoStore, err)
		}
		if errors.Is(err, checkpoint.ErrTakenOver) {
			err = &TakenOverError{err}
			if !r.ending { // else that is in order: we have given the slot away
				r.takenOver(err)
			}
		}
		return err
	}
	r.noteWritten()
	if progress {
		r.topicIDs.due.Store(true)
	}
	maps.DeleteFunc(r.unsaved, func(p checkpoint.Partition, offset int64) bool {
		saved, ok := saving[p]
		return ok && saved == offset
	})
	r.otherHistory, r.foreign, r.savedTables, r.savedPublication = false, nil, tables, publication
	r.otherTimeline, r.oneMoreSave, r.savedAt = false, progress, r.now()
	if mark > 0 && !r.ending {
		r.saved.Store(uint64(mark))
		r.confirmLimit.Store(uint64(mark + r.opt.Reserve))
		r.confirmer.confirm()
	}
	return nil
}

// limit is the newest position that may be confirmed. It is not far beyond the checkpoint.
// Otherwise the next relay could not tell whether we have confirmed the slot's position, or
// whether the slot was created again.
func (r *recovery) limit() pglogrepl.LSN {
	if r.gaps.unwritten() && !r.disabled() {
		return confirmNone // a gap is made durable before the slot passes it
	}
	if at := r.confirmLimit.Load(); at != noLimit && !r.disabled() {
		return pglogrepl.LSN(at)
	}
	return math.MaxUint64
}

// durable is where a successor would begin, at least.
func (r *recovery) durable() pglogrepl.LSN {
	if r.disabled() {
		return r.tracker.Mark()
	}
	return pglogrepl.LSN(r.saved.Load())
}
