package relay

import (
	"context"
	"time"

	"github.com/walpost/walpost/internal/failpoint"
	"github.com/walpost/walpost/sink"
)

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
			continue
		}
		if a.AlreadyInKafka {
			lsn, _ := r.tracker.CommitLSN(a.Tx)
			commit, m := r.tracker.Done(a.Tx, a.N)
			r.recovery.compare.came(lsn, commit)
			moved = moved || m
			r.status.ignoreN("already_in_kafka", a.N)
			failpoint.Hit("relay.already-there")
			continue
		}
		commit, m := r.tracker.Done(a.Tx, a.N)
		moved = moved || m
		r.opt.Metrics.EventsAcked(a.Topic, a.N, max(now.Sub(commit), 0))
		r.status.published.Add(uint64(a.N))
		if commit.After(newest) {
			newest = commit
		}
	}
	r.status.acked(r.now(), newest)
	if _, events, _ := r.tracker.Pending(); events == 0 && now.Sub(newest) < catchUpAge {
		r.backlog.caughtUp(0)
	}
	if moved {
		r.confirmer.confirm()
	}
	r.confirmer.signal()
	failpoint.Hit("relay.after-acked")
}

// drain waits until the transaction under way is complete and nothing is
// pending; the pump does not begin another one after intake has ended. It
// reports false when that is not to be reached.
func (r *Relay) drain(delivery context.Context, stream Stream) (complete bool) {
	deadline, cancel := context.WithTimeout(delivery, r.opt.DrainTimeout)
	defer cancel()
	r.quarantine.endReleases()
	if r.quarantine.on.Load() {
		r.quarantine.sink.SetAside()
	}
	for {
		open := r.pump.inTransaction.Load() // first: once it is closed, nothing is added any more
		if _, events, _ := r.tracker.Pending(); events == 0 && !open {
			r.confirmer.confirm()
			return true
		}
		select {
		case <-r.confirmer.progress:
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
