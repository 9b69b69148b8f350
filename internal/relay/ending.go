package relay

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
)

// A relay that ends in good order leaves the slot past all that was written in the
// database, its own checkpoint too: pg_upgrade refuses a slot that has a transaction to
// read. So the position that it confirms last cannot be in the checkpoint, and still its
// successor has to notice when an operator has moved the slot since. The position itself
// tells: it lies inside of a record of the WAL. Records begin at multiples of eight, and so
// does every position that the server gives.

// ending is the last position that a relay confirms when it stops in good order. end is the end of a WAL record.
func ending(end pglogrepl.LSN) pglogrepl.LSN { return end - 3 }

// endedAt says whether a relay has confirmed it last.
func endedAt(lsn pglogrepl.LSN) bool { return lsn%8 == 5 }

// patienceAtEnd is how long the end waits for the server to read what was written last.
const patienceAtEnd = time.Second

// finish writes the last checkpoint, and lets the slot pass it. Everything is delivered.
func (r *recovery) finish(ctx context.Context, stream Stream) error {
	if r.sink == nil || r.disabled() || r.mustRecover() || !r.confirmer.onProvenStream() {
		return nil
	}
	r.lookLast(ctx)
	if r.confirmer.publicationError() != nil {
		return nil
	}
	if err := r.writeLock.LockContext(ctx); err != nil {
		return err
	}
	r.confirmLimit.Store(confirmNone) // from here on only this function confirms
	r.ending = true
	mark := r.tracker.Mark()
	r.noteLost(mark) // a gap is made of it before offsets are written that would hide it
	err := r.writeLocked(ctx, mark, r.sink.Progress(uint64(mark)))
	r.writeLock.Unlock()
	if errors.Is(err, checkpoint.ErrTakenOver) {
		return nil // another instance has the slot already
	}
	if err != nil || r.opt.ConfirmNothing {
		return err
	}
	if r.confirmer.passedStandbyRows(stream) {
		stream.Confirm(mark)
	}
	r.endTurns(ctx)
	end, err := r.opt.Store.WrittenUpTo(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, patienceAtEnd)
	defer cancel()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for r.tracker.Mark() < end {
		select {
		case <-tick.C:
			continue
		case <-ctx.Done(): // an event was committed since, which the next relay publishes
		case <-stream.Done():
		}
		break
	}
	if now := r.tracker.Mark(); now > mark && r.confirmer.passedStandbyRows(stream) {
		stream.Confirm(ending(now))
	}
	return nil
}

// endTurns lets the relay write nothing more in the background, such as the ids of its topics: that would be a transaction behind
// the slot. It waits a moment for a turn that is under way. leaveGaps still writes what must not be lost.
func (r *recovery) endTurns(ctx context.Context) {
	r.finished.Store(true)
	ctx, cancel := context.WithTimeout(ctx, patienceAtEnd/2)
	defer cancel()
	if r.turnLock.LockContext(ctx) == nil {
		r.turnLock.Unlock()
	}
}

// lookLast looks at the publication and at Kafka once more, before the relay ends.
//
// The publication: the checkpoint says which transactions had ended at the last look. If a table was made after
// that look, the next relay assumes that this one has passed over none of its rows. So the look must be as late as possible.
//
// Kafka: only this relay knows its last batches. If a topic was made again, and other producers write to it,
// nothing else tells of the loss.
func (r *recovery) lookLast(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, patienceAtEnd/2)
	defer cancel()
	var kafka sync.WaitGroup
	defer kafka.Wait()
	kafka.Go(func() { r.sink.LookAtEnds(ctx) })
	if err := r.monitor.LookBehind(ctx, r.tracker.Mark()); err != nil {
		r.log.Debug("the publication was not looked at", zap.Error(err))
	}
}

// leaveGaps writes the gaps that only this process knows of. It is called last, however the relay ends.
func (r *recovery) leaveGaps(ctx context.Context) {
	if r.opt.Store == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if r.sink != nil {
		if r.writeLock.LockContext(ctx) != nil {
			return
		}
		r.noteLost(r.tracker.Mark())
		r.writeLock.Unlock()
	}
	if !r.gaps.unwritten() {
		return
	}
	if err := r.gaps.update(ctx); err != nil {
		r.log.Error("a gap could not be written: the next relay may not know of it", zap.Error(err),
			zap.String("hint", afterRestart))
	}
}
