package relay

import (
	"context"
	"time"

	"github.com/walpost/walpost/internal/failpoint"
	"github.com/walpost/walpost/sink"
)

// confirm passes the mark on to PostgreSQL.
func (r *Relay) confirm() {
	failpoint.Hit("relay.before-confirm")
	r.mu.Lock()
	defer r.mu.Unlock()
	mark := r.tracker.Mark()
	switch {
	case r.stream == nil: // between two sessions
		return
	case r.opt.ConfirmNothing: // events are only printed, and another relay is to get them again
		return
	case r.unproven: // the server has not shown yet that it has the WAL up to the mark
		return
	case r.publicationErr != nil: // rows may be missing from the stream
		return
	case mark > r.recovery.limit():
		// The mark waits for the checkpoint. The limit itself is not confirmed: it is no position
		// that the server has given.
		return
	}
	received, _, _ := r.stream.Positions()
	if mark = r.standbys.confirmable(mark, received); mark > 0 {
		r.maxConfirmed = max(r.maxConfirmed, mark)
		r.stream.Confirm(mark)
		failpoint.Hit("relay.after-confirm")
	}
}

// acked is called by several goroutines of the sink, also while Submit runs.
func (r *Relay) acked(acks []sink.Ack) {
	failpoint.Hit("relay.before-acked")
	now := r.status.serverNow(r.now())
	moved := false
	var newest time.Time
	for _, a := range acks {
		if a.Tx == 0 {
			continue // a heartbeat
		}
		if r.quarantine.acked(&a) {
			continue
		}
		if a.Quarantined {
			_, m := r.tracker.Done(a.Tx, a.N)
			moved = moved || m
			r.status.ignoreN("quarantined", a.N)
			r.opt.Metrics.EventIgnored("quarantined", a.N)
			continue
		}
		if a.Replay {
			lsn, _ := r.tracker.CommitLSN(a.Tx)
			commit, m := r.tracker.Done(a.Tx, a.N)
			r.recovery.compare.came(lsn, commit)
			moved = moved || m
			r.status.ignoreN("already_in_kafka", a.N)
			r.opt.Metrics.EventIgnored("already_in_kafka", a.N)
			failpoint.Hit("relay.already-there")
			continue
		}
		commit, m := r.tracker.Done(a.Tx, a.N)
		moved = moved || m
		r.opt.Metrics.EventsAcked(a.Topic, a.N, max(now.Sub(commit), 0))
		r.published.Add(uint64(a.N))
		if commit.After(newest) {
			newest = commit
		}
	}
	r.status.acked(r.now(), newest)
	if _, events, _ := r.tracker.Pending(); events == 0 && now.Sub(newest) < catchUpAge {
		r.caughtUp(0)
	}
	if moved {
		r.confirm()
	}
	r.signal()
	failpoint.Hit("relay.after-acked")
}

func (r *Relay) signal() {
	select {
	case r.progress <- struct{}{}:
	default:
	}
}

// drain waits until the transaction under way is complete and nothing is
// pending; the pump does not begin another one after intake has ended. It
// reports false when that is not to be reached.
func (r *Relay) drain(delivery context.Context, stream Stream) (complete bool) {
	deadline, cancel := context.WithTimeout(delivery, r.opt.DrainTimeout)
	defer cancel()
	if r.quarantine.on.Load() {
		r.quarantine.sink.SetAside()
	}
	for {
		open := r.pump.inTransaction.Load() // first: once it is closed, nothing is added any more
		if _, events, _ := r.tracker.Pending(); events == 0 && !open {
			r.confirm()
			return true
		}
		select {
		case <-r.progress:
		case <-r.stopping: // the server waits for our stream to end
			return false
		case <-stream.Done():
			return false
		case <-deadline.Done():
			return false
		}
	}
}

func (r *Relay) serverStopping() {
	select {
	case r.stopping <- struct{}{}:
	default:
	}
}
