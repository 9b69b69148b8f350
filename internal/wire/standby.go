package wire

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/pg"
)

const (
	// holderInterval is how often a standby asks who has the slot. With its other checks, it stays within four statements a second.
	holderInterval = 480 * time.Millisecond
	// holderTimeout bounds the wait for an answer. The monitor may be connected to a server that has failed.
	holderTimeout = time.Second
	// watchedIntervals is the longest watch, in postgres.poll_interval. The attempt at a session that follows also checks
	// the standby's login and mapping.
	watchedIntervals = 6
)

const holderSQL = `select active_pid from pg_catalog.pg_replication_slots where slot_name = $1 and active`

// watchHolder implements relay.Source.WatchHolder on the monitor's connection, so it costs no login.
func (w *wiring) watchHolder(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, max(watchedIntervals*w.opt.Config.Postgres.PollInterval, time.Second))
	defer cancel()
	holder := w.readHolder(ctx)
	for retry.Wait(ctx, holderInterval) == nil && holder != 0 {
		if w.routing != nil && w.routing.MustAdmit() {
			return // the next attempt reports a refusal, before anyone relies on this standby
		}
		if w.readHolder(ctx) != holder {
			return
		}
	}
}

// readHolder returns the PID of the slot's walsender, or zero if it has none or the query fails. The next attempt
// at a session reports a lasting failure.
func (w *wiring) readHolder(ctx context.Context) int32 {
	ctx, cancel := context.WithTimeout(ctx, holderTimeout)
	defer cancel()
	var pid int32
	err := pg.Borrow(ctx, w.slotMonitor, func(ctx context.Context, conn *pgx.Conn) error {
		ctx, cancel := context.WithTimeout(ctx, 10*holderTimeout) // this one closes the connection
		defer cancel()
		return pg.InquireRow(ctx, conn, holderSQL, w.opt.Config.Postgres.Slot).Scan(&pid)
	})
	if err != nil {
		return 0 // the monitor may still write to pid
	}
	return pid
}
