package relay

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/failpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/streaming"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/progress"
)

// errStreamLost ends a pump that waits for something other than the stream.
var errStreamLost = fmt.Errorf("the connection to PostgreSQL was lost: %w", net.ErrClosed)

// session runs one replication session of a term until it fails or intake ends; then it drains. It
// returns nil only after a clean drain.
func (r *Relay) session(intake, delivery context.Context, t *term) error {
	if r.gaps.Unwritten() && !r.checkpointer.Disabled() {
		// Then this session begins with what is missing, and not with what came after it.
		if err := r.gaps.Sync(intake); err != nil && !pg.IsNoPrimary(err) { // the supervisor reports an outage
			r.log.Warn("cannot write gap records", zap.Error(err))
		}
	}
	loading := r.loadCheckpoint(intake)
	defer loading.end()
	if err := failpoint.Fail("relay.before-open"); err != nil {
		return err
	}
	begin := &resume{term: t, loading: loading}
	naming, stopNaming := r.status.whileNaming(intake) // a cursor's claim is a commit
	stream, err := r.opt.Source.Open(naming, begin, r.publication.current(), begin)
	stopNaming()
	if err != nil {
		r.opt.Metrics.StreamConnect("error")
		return err
	}
	left, err := loading.checkpoint()
	if err == nil {
		err = r.checkpointer.CheckUnchanged(intake, left, begin.answer.Gap)
	}
	if err != nil {
		stream.Abort()
		return err
	}
	r.opt.Metrics.StreamConnect("ok")
	if left != nil && len(left.Gaps) > 0 { // known before anything reports that all is well
		r.gaps.StreamBegan(stream.History().LSN)
		if err := r.gaps.Sync(intake); err != nil && intake.Err() == nil {
			r.log.Warn("cannot read gap records", zap.Error(err))
		}
	}
	defer t.sendWhileOpen(stream)()
	r.attach(intake, t, stream, begin)
	r.streamed = true
	defer r.status.disconnected()
	defer r.gaps.StreamBegan(0) // the next slot may be another one
	defer r.confirmer.Detach()

	// If the relay is to stop, stream ends the session in good order.
	if errors.Is(r.checkGaps(intake), backfill.ErrDue) {
		stream.Abort()
		return backfill.ErrDue
	}
	if err := failpoint.Fail("relay.after-open"); err != nil {
		stream.Abort()
		return err
	}
	r.log.Info("streaming", zap.String("slot", r.opt.SlotName), zap.Stringer("lsn", stream.History().LSN),
		zap.String("system_id", stream.History().SystemID), zap.Int32("timeline", stream.History().Timeline))
	return r.stream(intake, delivery, t, stream, left)
}

// attach connects a new stream to the term and the other parts.
func (r *Relay) attach(ctx context.Context, t *term, stream Stream, session *resume) {
	h, answer := stream.History(), session.answer
	t.attachedAt.Store(new(r.now()))
	r.publication.compareCatalog(stream.Published(), session)
	limit := h.LSN
	if answer.Proof && t.pump.proof.newest.End > 0 {
		limit = t.pump.proof.newest.End
	}
	t.tracker.Rewind(limit)
	t.pump.beginSession(h, stream.Published(), answer.Proof)
	if !answer.Proof {
		t.tracker.Idle(h.LSN)
	}
	r.gaps.StreamBegan(h.LSN)
	r.publication.beganBehind(h.LSN)
	if answer.Gap != nil {
		r.gaps.Note(*answer.Gap)
		r.backfills.Reconsider()
	}
	if before := r.status.history(); r.kafka != nil && before.SystemID != "" && before.Timeline != h.Timeline {
		r.backfills.Reconsider() // the new server may lack a request made on the old one
		r.checkpointer.TimelineChanged()
	}
	r.checkpointer.RepeatLostSaves(session.stored)
	compares := r.beganAdvanced(ctx, session, h.LSN)
	r.confirmer.Attach(stream, progress.Session{Claim: t.claim, Found: session.found, Stored: session.stored.Position(), Fresh: session.fresh, Unproven: answer.Proof})
	r.status.connected(r.now(), h)
	r.status.began(r.now(), session.stored)
	if compares { // after the status shows that we have the slot
		trySend(r.maybeAdvanced, struct{}{})
	}
	select {
	case <-r.stopping: // that was the server before
	default:
	}
	r.confirmer.Confirm()
	if r.confirmer.PublicationError() != nil || r.publication.outdated.Load() {
		stream.Abort() // the monitor found that before there was a stream to end
	}
}

// stream runs the pump until the session ends.
func (r *Relay) stream(intake, delivery context.Context, t *term, stream Stream, left *checkpoint.Checkpoint) error {
	pumping, stopPump := context.WithCancelCause(delivery)
	defer stopPump(errStopped)
	ended := make(chan error, 1)
	go func() { ended <- t.pump.run(intake, pumping, stream, left) }()
	lost := stream.Done()
	var stuck <-chan time.Time
	for {
		select {
		case <-lost:
			// A blocked pump would not notice until it has room again, and the next session would have to wait.
			stopPump(errStreamLost)
			lost = nil
		case err := <-ended:
			if streaming.IsFallback(err) {
				r.closeForFallback(delivery, stream, err)
				return err
			}
			t.leaveSlot(intake, delivery, stream, err)
			reason := classify(err).reason.String()
			if delivery.Err() != nil && !IsFenced(err) {
				reason = "stopped" // by us; the error is no fault of either server
			}
			r.opt.Metrics.StreamDisconnect(reason)
			return err
		case why := <-r.restart:
			t.leaveSlot(intake, delivery, stream, why)
			stopPump(why)
			<-ended
			return why
		case <-r.stopping:
			// A blocked pump reads nothing, so the server could neither finish sending nor stop. A pump
			// that is blocked only for a moment is left alone.
			if t.pump.wait.isBlocked() {
				stuck = time.After(time.Second)
			}
		case <-stuck:
			if stuck = nil; t.pump.wait.isBlocked() {
				r.log.Info("PostgreSQL is shutting down or ending replication; closing the stream")
				stream.Abort()
			}
		case <-intake.Done():
			r.status.set(r.now(), health.Draining, health.Code{}, nil)
			complete := r.drain(delivery, t, stream)
			if complete {
				r.closeSession(intake, t, stream, ended)
			}
			stopPump(errStopped) // it may wait for room in the sink for ever
			stream.Abort()
			<-ended
			if err := t.undelivered(); err != nil || complete {
				return err
			}
			return fmt.Errorf("%w: the last position could not be confirmed", ErrDrainIncomplete)
		}
	}
}

// leavePatience is how long the slot is kept for the events in flight before a backfill.
const leavePatience = 3 * time.Second

// leaveSlot aborts the stream. Before a backfill it first settles the events in flight and saves the publication's
// fingerprint: a standby that takes the free slot would fence those events, and record the gap again.
func (t *term) leaveSlot(intake, delivery context.Context, stream Stream, cause error) {
	defer stream.Abort()
	if !errors.Is(cause, backfill.ErrDue) || t.starting() {
		return
	}
	t.pump.discardRest()
	ctx, cancel := context.WithTimeout(delivery, leavePatience)
	defer cancel()
	err := t.settle(intake, ctx)
	if err == nil {
		err = t.register(ctx, nil)
	}
	if err != nil {
		t.log.Debug("leaving the slot before the checkpoint is current", zap.Error(err))
	}
}

// closeSession writes the last checkpoint and closes the stream, after a complete drain.
func (r *Relay) closeSession(intake context.Context, t *term, stream Stream, pumpEnded chan error) {
	failpoint.Hit("relay.drained")
	closing, cancel := context.WithTimeout(context.WithoutCancel(intake), 3*time.Second)
	defer cancel()
	if err := r.finish(closing, t, stream); err != nil {
		r.log.Warn("cannot write the checkpoint", zap.Error(err))
	}
	failpoint.Hit("relay.before-close")
	if err := closeStream(closing, stream, pumpEnded); err != nil {
		r.log.Warn("replication stream did not close cleanly", zap.Error(err))
	}
}

// closeStream ends the stream in good order. Close waits for an answer of the server, which the pump
// reads. The pump can end at any moment, as when another relay takes over. Then this function reads
// in its place. The pump's result stays in pumpEnded.
func closeStream(ctx context.Context, stream Stream, pumpEnded chan error) error {
	if len(pumpEnded) > 0 {
		result := <-pumpEnded
		pumpEnded <- result
		if !streaming.IsFallback(result) {
			return nil // the stream may be broken, or another relay's
		}
	}
	closed := make(chan error, 1)
	go func() { closed <- stream.Close(ctx) }()
	select {
	case err := <-closed:
		return err
	case result := <-pumpEnded:
		pumpEnded <- result
	}
	for {
		if _, err := stream.Receive(); err != nil {
			return <-closed
		}
	}
}
