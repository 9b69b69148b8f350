package relay

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/health"
)

// patienceAtEnd is how long a clean stop waits for the server to read what was written last.
const patienceAtEnd = time.Second

// finish writes the last checkpoint, and parks the slot beyond it (see continuity.Parked). Everything is delivered.
func (r *Relay) finish(ctx context.Context, t *term, stream Stream) error {
	if r.kafka == nil || r.checkpointer.Disabled() || t.starting() || !r.confirmer.OnProvenStream() {
		return nil
	}
	counted := r.chores.lastCount(ctx)
	err := r.lookLast(ctx, t, counted)
	if r.confirmer.PublicationError() != nil {
		return nil
	}
	var mark pglogrepl.LSN
	if err == nil {
		mark, err = r.checkpointer.WriteLast(ctx)
	}
	if errors.Is(err, checkpoint.ErrTakenOver) {
		return nil // another instance has the slot already
	}
	if err != nil || r.opt.ConfirmNothing {
		return err
	}
	if r.confirmer.PassedStandbyRows(stream) {
		stream.Confirm(mark)
	}
	r.chores.finish(ctx)
	keepsUp := counted == nil || t.awaitMark(ctx, stream, counted.At)
	r.chores.keepLastCount(ctx, counted, t.tracker.Mark())
	if keepsUp {
		end, err := r.opt.Store.WrittenUpTo(ctx)
		if err != nil {
			return err
		}
		t.awaitMark(ctx, stream, end)
	}
	parked := continuity.Parked(t.confirmable())
	if continuity.IsParkedAfter(mark, parked) && r.confirmer.PassedStandbyRows(stream) {
		stream.Confirm(parked)
	}
	return nil
}

// awaitMark waits a moment for the mark to reach a position that the relay has written, and reports whether it has. It
// cannot once the pump has left a transaction to the next relay, whose events would then wait too.
func (t *term) awaitMark(ctx context.Context, stream Stream, end pglogrepl.LSN) bool {
	ctx, cancel := context.WithTimeout(ctx, patienceAtEnd)
	defer cancel()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for t.tracker.Mark() < end && !t.pump.discarding.Load() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return false
		case <-stream.Done():
			return false
		}
	}
	return t.tracker.Mark() >= end
}

// lookLast checks the publication and Kafka once more.
//
// The checkpoint says which transactions had ended at the last check of the publication. The next relay
// assumes that no row of a table created after it was skipped, so the check must be as late as possible.
// And only this relay knows its last batches: if a topic was recreated and others write to it, nothing else
// shows the loss.
//
// The same check serves the last count, which may be nil. A check covers only flushed WAL, so a save comes first.
// The error is that of this save.
func (r *Relay) lookLast(ctx context.Context, t *term, counted *checkpoint.Deletions) error {
	var kafka sync.WaitGroup
	defer kafka.Wait()
	kafka.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, patienceAtEnd/2)
		defer cancel()
		r.kafka.LookAtEnds(ctx)
	})
	var countedAt pglogrepl.LSN
	if counted != nil && r.confirmer.PublicationError() == nil {
		if _, err := r.checkpointer.WriteLast(ctx); err != nil {
			return err
		}
		countedAt = counted.At
	}
	brief, cancel := context.WithTimeout(ctx, patienceAtEnd/2)
	defer cancel()
	if err := r.monitor.LookBehind(brief, max(t.tracker.Mark(), countedAt)); err != nil {
		r.log.Debug("cannot check the publication", zap.Error(err))
	}
	return nil
}

// leaveGaps writes the gaps that only this process knows. It is called last, however the relay ends.
func (r *Relay) leaveGaps(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if r.kafka != nil && r.checkpointer.NoteLost(ctx, r.current().tracker.Mark()) != nil {
		return
	}
	if !r.gaps.Unwritten() {
		return
	}
	if err := r.gaps.Sync(ctx); err != nil {
		r.log.Error("cannot record a gap; the next relay may not detect it", zap.Error(err), zap.Stringer("hint", health.UnwrittenGapHint))
	}
}
