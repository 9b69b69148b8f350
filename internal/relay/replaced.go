package relay

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
)

// Kafka accepts a replaced relay's events after its successor's newer ones (I2), unless both have the fence. So every relay
// stops when it learns of a successor.
//
// A relay without a fence also needs evidence that it has none. A stream is evidence until the server could have given the
// slot away. After that, and without a stream, events are sent while repeated reads of the checkpoint show this relay's claim.

// ErrReplaced ends an instance that has events in flight when another one takes over. They are not confirmed, so the
// other instance publishes them.
var ErrReplaced = errors.New("another instance has taken over while events were in flight")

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

// hasSuspendedEvents reports whether events are in flight with neither a fence nor a stream that vouches for them.
func (t *term) hasSuspendedEvents() bool { return t.kafka != nil && t.kafka.AwaitsPermission() }

// sendWhileOpen lets the sink send until the stream ends or stop is called.
func (t *term) sendWhileOpen(stream Stream) (stop func()) {
	if t.kafka == nil {
		return func() {}
	}
	t.kafka.SendWhileHeld(stream.HeldUntil)
	ctx, cancel := context.WithCancel(context.Background())
	watched := make(chan struct{})
	go func() {
		defer close(watched)
		t.watchSilence(ctx, stream)
	}()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		select {
		case <-stream.Done():
		case <-ctx.Done():
		}
		t.suspendSending()
		cancel()
		<-watched
		t.suspendSending() // a read may have succeeded meanwhile
	}()
	return func() {
		cancel()
		<-ended
	}
}

// watchSilence reads the checkpoint while the stream is too silent to vouch for the slot, until ctx ends.
func (t *term) watchSilence(ctx context.Context, stream Stream) {
	pause := claimInterval
	for !stream.HeldUntil().IsZero() {
		select {
		case <-ctx.Done():
			return
		case <-time.After(max(time.Until(stream.HeldUntil()), pause)):
		}
		pause = claimInterval
		if !t.hasSuspendedEvents() {
			t.kafka.SendWhileHeld(stream.HeldUntil) // wakes the senders if the server has answered again
		} else if t.checkClaim(ctx) == nil {
			t.kafka.ExtendUntil(time.Now().Add(claimLifetime))
			pause = claimLifetime / 2
		}
	}
}

// checkClaim reads the checkpoint, and ends the instance if another one has claimed it. It returns ErrReplaced then, or
// the error of the read. Missing tables do not stop delivery (I10).
func (t *term) checkClaim(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	stored, err := t.opt.Store.Load(ctx)
	if err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		t.log.Debug("cannot read the checkpoint; without a fence, events wait", zap.Error(err))
		return err
	}
	if t.checkpointer.LastClaim().IsSupersededIn(stored) {
		t.suspendSending()
		t.takenOver(ErrReplaced)
		return ErrReplaced
	}
	return nil
}

// sendIfUnclaimed lets suspended events be sent for a moment, if the checkpoint is still this relay's. No session may be running.
func (t *term) sendIfUnclaimed(ctx context.Context) {
	if !t.hasSuspendedEvents() {
		return
	}
	if t.checkClaim(ctx) == nil {
		t.kafka.SendUntil(time.Now().Add(claimLifetime))
		return
	}
	t.suspendSending()
	if locate := t.opt.Source.Locate; locate != nil { // another server may have been promoted
		if err := locate(ctx); err != nil {
			t.log.Debug("cannot find the server", zap.Error(err))
		}
	}
}

// hasEventsInFlight reports whether the sink has records that Kafka may yet get.
func (t *term) hasEventsInFlight() bool {
	return t.kafka != nil && (t.pending() || t.hasSuspendedEvents())
}

// watchSuccessor is the chore that looks for a successor while a stream's events are in flight without that stream. It
// reports whether there is one.
func (c *chores) watchSuccessor(ctx context.Context) bool {
	t := c.current()
	stream, _ := c.confirmer.Current()
	return stream == nil && t.attachedAt.Load() != nil && t.hasEventsInFlight() && errors.Is(t.checkClaim(ctx), ErrReplaced)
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

// deliverBeforeExit delivers the events in flight of a slot that is lost, because the buffer may have their only copy. It
// waits as long as Kafka takes, unless the relay is stopped or has a successor.
func (t *term) deliverBeforeExit(intake, delivery context.Context) {
	if !t.hasEventsInFlight() || errors.Is(t.checkClaim(intake), ErrReplaced) {
		return
	}
	_, events, _ := t.tracker.Pending()
	t.log.Warn("delivering the events in flight before exiting", zap.Int("events", events))
	if err := t.flush(intake, delivery); err != nil {
		t.log.Warn("exiting with undelivered events", zap.Error(err))
	}
}
