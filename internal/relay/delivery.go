package relay

import (
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/failpoint"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
)

// acked is called by several goroutines of the sink, also while Submit runs.
func (t *term) acked(acks []sink.Ack) {
	failpoint.Hit("relay.before-acked")
	now := t.now().Add(t.status.serverAhead())
	moved := false
	var newest time.Time
	for _, a := range acks {
		if a.Tx == 0 {
			continue // a heartbeat
		}
		if t.quarantine.Releases(a.Tx) {
			if !a.Quarantined && !a.AlreadyInKafka {
				t.status.published.Add(uint64(a.N))
			}
			t.quarantine.Acked(a.N)
			continue
		}
		if a.Quarantined {
			_, m := t.tracker.Done(a.Tx, a.N)
			moved = moved || m
			t.status.ignoreN("quarantined", a.N)
			continue
		}
		if a.AlreadyInKafka {
			lsn, _ := t.tracker.CommitLSN(a.Tx)
			commit, m := t.tracker.Done(a.Tx, a.N)
			t.compare.NoteRepeated(lsn, commit)
			moved = moved || m
			t.status.ignoreN("already_in_kafka", a.N)
			failpoint.Hit("relay.already-there")
			continue
		}
		commit, m := t.tracker.Done(a.Tx, a.N)
		moved = moved || m
		t.opt.Metrics.EventsAcked(a.Topic, a.N, max(now.Sub(commit), 0))
		t.status.published.Add(uint64(a.N))
		if commit.After(newest) {
			newest = commit
		}
	}
	t.status.acked(t.now(), newest)
	if _, events, _ := t.tracker.Pending(); events == 0 && now.Sub(newest) < health.CatchUpAge {
		t.backlog.caughtUp(0)
	}
	if moved {
		t.confirmer.Confirm()
	}
	t.signalSettled()
	failpoint.Hit("relay.after-acked")
}

// CommitTime returns when the transaction of a record in flight was committed. The sink may be locked.
func (r *Relay) CommitTime(tx uint32) time.Time { return r.current().tracker.CommitTime(tx) }

// drain waits until the transaction under way is complete and nothing is
// pending; the pump does not begin another one after intake has ended. It
// reports false when that is not to be reached.
func (r *Relay) drain(delivery context.Context, t *term, stream Stream) (complete bool) {
	deadline, cancel := context.WithTimeout(delivery, r.opt.DrainTimeout)
	defer cancel()
	t.endReleases()
	t.quarantine.Drain()
	for {
		open := t.pump.inTransaction.Load() // first: once it is closed, nothing is added any more
		if _, events, _ := t.tracker.Pending(); events == 0 && !open {
			r.confirmer.Confirm()
			return true
		}
		select {
		case <-r.settled:
		case <-r.stopping: // the server waits for our stream to end
			return false
		case <-stream.Done():
			return false
		case <-deadline.Done():
			return false
		}
	}
}

// drainWithoutStream delivers the events that the last stream has left in flight. It cannot confirm them, so the next
// relay's deduplication scan finds them in Kafka.
func (r *Relay) drainWithoutStream(ctx context.Context) error {
	t := r.current()
	if t.pending() && ctx.Err() == nil {
		r.status.set(r.now(), health.Draining, health.Code{}, nil)
		t.endReleases()
		t.quarantine.Drain()
		_ = t.awaitSettled(ctx) // undelivered reports a timeout
	}
	return t.undelivered()
}

// slowStop is how long a stop may take before the relay logs what it waits for.
const slowStop = time.Second

// explainSlowStop logs once why the relay is still running after intake has ended.
func (r *Relay) explainSlowStop(intake, delivery context.Context) {
	<-intake.Done()
	if retry.Wait(delivery, slowStop) != nil || !r.current().pending() {
		return
	}
	s := r.Snapshot()
	fields := []zap.Field{zap.Int64("events", int64(s.PendingEvents)), zap.Duration("drain_timeout", r.opt.DrainTimeout)}
	if len(s.Sink.Holds) > 0 {
		fields = append(fields, zap.Error(s.Sink.Holds[0].Err))
	}
	r.log.Warn("waiting for events in flight before stopping", append(fields,
		zap.String("hint", "a second signal stops at once, and the next start publishes these events"))...)
}

// withDrainTimeout returns a context that ends with delivery, or DrainTimeout after intake.
func (e *env) withDrainTimeout(intake, delivery context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(delivery)
	stop := context.AfterFunc(intake, func() {
		time.AfterFunc(e.opt.DrainTimeout, func() { cancel(ErrDrainIncomplete) })
	})
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

func (r *Relay) serverStopping() {
	trySend(r.stopping, struct{}{})
}
