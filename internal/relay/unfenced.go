package relay

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/continuity"
)

// Without a fence, Kafka accepts a replaced relay's events after its successor's newer ones (I2). So the sink is
// suspended when the stream ends. It resumes with the next stream, which begins only if the checkpoint is still this
// relay's. Events that must be delivered without a stream are sent while repeated reads of the checkpoint show the same.

// ErrReplaced ends an instance without a fence that has events in flight when another one takes over. They are not
// confirmed, so the other instance publishes them.
var ErrReplaced = errors.New("another instance has taken over while events were in flight without a fence")

const (
	// claimInterval is how often the checkpoint is read while events are sent with neither a fence nor a stream.
	claimInterval = 100 * time.Millisecond
	// claimLifetime is how long the result of such a read lets requests start, if the next read hangs.
	claimLifetime = time.Second
)

// resumeSending lets the sink send without a deadline.
func (t *term) resumeSending() {
	if t.kafka != nil {
		t.kafka.SendUntil(time.Time{})
	}
}

// suspendSending stops the requests of a sink without a fence.
func (t *term) suspendSending() {
	if t.kafka != nil {
		t.kafka.SendUntil(time.Now())
	}
}

// hasSuspendedEvents reports whether events are in flight with neither a fence nor a stream.
func (t *term) hasSuspendedEvents() bool { return t.kafka != nil && t.kafka.AwaitsPermission() }

// sendWhileOpen lets the sink send until the stream ends or stop is called.
func (t *term) sendWhileOpen(stream Stream) (stop func()) {
	t.resumeSending()
	quit := make(chan struct{})
	done := make(chan struct{})
	go func() {
		defer close(done)
		select {
		case <-stream.Done():
		case <-quit:
		}
		t.suspendSending()
	}()
	return func() {
		close(quit)
		<-done
	}
}

// sendIfUnclaimed reads the checkpoint for suspended events. It lets them be sent for a moment, or ends the instance if
// another one has claimed the checkpoint. Missing tables do not stop delivery (I10).
func (t *term) sendIfUnclaimed(ctx context.Context) {
	if !t.hasSuspendedEvents() {
		return
	}
	stored, err := continuity.ReadStore(ctx, t.opt.Store.Load)
	switch {
	case err != nil && !errors.Is(err, checkpoint.ErrNoStore):
		t.suspendSending()
		if locate := t.opt.Source.Locate; locate != nil { // another server may have been promoted
			err = errors.Join(err, locate(ctx))
		}
		t.log.Debug("cannot read the checkpoint; events wait because there is no fence", zap.Error(err))
	case t.checkpointer.lastClaim.Load().IsSupersededIn(stored):
		t.suspendSending()
		t.takenOver(ErrReplaced)
	default:
		t.kafka.SendUntil(time.Now().Add(claimLifetime))
	}
}

// deliverSuspended tries for up to limit to deliver the suspended events that precede a stall.
func (t *term) deliverSuspended(ctx context.Context, limit time.Duration) {
	if !t.hasSuspendedEvents() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	_ = t.awaitSettled(ctx) // the rest waits for the next attempt
	t.suspendSending()
}
