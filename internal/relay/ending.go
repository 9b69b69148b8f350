package relay

import (
	"context"
	"errors"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/health"
)

// patienceAtEnd is how long a clean stop waits for the server to read what was written last.
const patienceAtEnd = time.Second

// finish writes the last checkpoint, and parks the slot beyond it (see continuity.Parked). Everything is delivered.
func (r *Relay) finish(ctx context.Context, t *term, stream Stream) error {
	c := r.checkpointer
	if r.kafka == nil || c.disabled() || t.starting() || !r.confirmer.onProvenStream() {
		return nil
	}
	counted := r.chores.lastCount(ctx) // before the checkpoint, whose commit flushes the WAL up to the count
	r.lookLast(ctx, t)
	if r.confirmer.publicationError() != nil {
		return nil
	}
	if err := c.writeLock.LockContext(ctx); err != nil {
		return err
	}
	c.confirmLimit.Store(confirmNone) // from here on only this function confirms
	c.ending = true
	mark := t.confirmable()
	c.noteLost(mark) // before offsets are written that would hide it
	err := c.writeLocked(ctx, mark, r.kafka.Progress(uint64(mark)))
	c.writeLock.Unlock()
	if errors.Is(err, checkpoint.ErrTakenOver) {
		return nil // another instance has the slot already
	}
	if err != nil || r.opt.ConfirmNothing {
		return err
	}
	if r.confirmer.passedStandbyRows(stream) {
		stream.Confirm(mark)
	}
	r.chores.finish(ctx)
	if err := r.awaitWritten(ctx, t, stream); err != nil {
		return err
	}
	if r.chores.keepLastCount(ctx, counted, t.tracker.Mark()) {
		if err := r.awaitWritten(ctx, t, stream); err != nil {
			return err
		}
	}
	if now := t.confirmable(); now > mark && r.confirmer.passedStandbyRows(stream) {
		stream.Confirm(continuity.Parked(now))
	}
	return nil
}

// awaitWritten waits a moment for the mark to pass what the relay has written. It cannot once the pump has left a
// transaction to the next relay, whose events would then wait too.
func (r *Relay) awaitWritten(ctx context.Context, t *term, stream Stream) error {
	end, err := r.opt.Store.WrittenUpTo(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, patienceAtEnd)
	defer cancel()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for t.tracker.Mark() < end && !t.pump.discarding.Load() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		case <-stream.Done():
			return nil
		}
	}
	return nil
}

// lookLast checks the publication and Kafka once more.
//
// The checkpoint says which transactions had ended at the last check of the publication. The next relay
// assumes that no row of a table created after it was skipped, so the check must be as late as possible.
// And only this relay knows its last batches: if a topic was recreated and others write to it, nothing else
// shows the loss.
func (r *Relay) lookLast(ctx context.Context, t *term) {
	ctx, cancel := context.WithTimeout(ctx, patienceAtEnd/2)
	defer cancel()
	var kafka sync.WaitGroup
	defer kafka.Wait()
	kafka.Go(func() { r.kafka.LookAtEnds(ctx) })
	if err := r.monitor.LookBehind(ctx, t.tracker.Mark()); err != nil {
		r.log.Debug("cannot check the publication", zap.Error(err))
	}
}

// leaveGaps writes the gaps that only this process knows. It is called last, however the relay ends.
func (r *Relay) leaveGaps(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if c := r.checkpointer; r.kafka != nil {
		if c.writeLock.LockContext(ctx) != nil {
			return
		}
		c.noteLost(r.current().tracker.Mark())
		c.writeLock.Unlock()
	}
	if !r.gaps.Unwritten() {
		return
	}
	if err := r.gaps.Sync(ctx); err != nil {
		r.log.Error("cannot record a gap; the next relay may not detect it", zap.Error(err), zap.Stringer("hint", health.UnwrittenGapHint))
	}
}
