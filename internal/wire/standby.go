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
	// the standby's login and mapping.
	watchedIntervals = 6
)

// watchHolder implements relay.Source.WatchHolder on the monitor's connection, so it costs no login.
func (w *wiring) watchHolder(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, max(watchedIntervals*w.opt.Config.Postgres.PollInterval, time.Second))
	defer cancel()
	holder := watch.SlotHolder(ctx, w.slotMonitor, w.opt.Config.Postgres.Slot)
	for retry.Wait(ctx, holderInterval) == nil && holder != 0 {
		if w.routing != nil && w.routing.MustAdmit() {
			return // the next attempt reports a refusal, before anyone relies on this standby
		}
		if watch.SlotHolder(ctx, w.slotMonitor, w.opt.Config.Postgres.Slot) != holder {
			return
		}
	}
}
