package wire

import (
	"context"
	"time"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/source/watch"
)

const (
	// holderInterval is how often a standby asks who has the slot.
	holderInterval = 100 * time.Millisecond
	// watchedIntervals is the longest watch, in postgres.poll_interval. The attempt at a session that follows also checks
	// the standby's mapping, and the next watch its login.
	watchedIntervals = 6
)

// watchHolder implements relay.Source.WatchHolder. It leaves its connection to the next attempt, so that a handover does
// not wait for a login.
func (w *wiring) watchHolder(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, max(watchedIntervals*w.opt.Config.Postgres.PollInterval, time.Second))
	defer cancel()
	at := w.hosts.Config()
	conn, err := w.spare.Connect(ctx, at, w.name)
	if err != nil {
		_ = retry.Wait(ctx, time.Second) // the next attempt reports a lasting failure
		return
	}
	defer w.spare.Keep(conn, at)
	holder := watch.SlotHolder(ctx, conn, w.opt.Config.Postgres.Slot)
	for retry.Wait(ctx, holderInterval) == nil && holder != 0 && w.hosts.Config() == at {
		if w.routing != nil && w.routing.MustAdmit() {
			return // the next attempt reports a refusal, before anyone relies on this standby
		}
		if watch.SlotHolder(ctx, conn, w.opt.Config.Postgres.Slot) != holder {
			return
		}
	}
}
