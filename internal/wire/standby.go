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
	holderInterval = 350 * time.Millisecond
	// holderTimeout bounds the wait for an answer. The monitor may be connected to a server that has failed.
	holderTimeout = time.Second
)

const holderSQL = `select active_pid from pg_catalog.pg_replication_slots where slot_name = $1 and active`

// watchHolder implements relay.Source.WatchHolder on the monitor's connection, so it costs no login. It returns after
// postgres.poll_interval at the latest, because each attempt at a session also checks the server and the tables.
func (w *wiring) watchHolder(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, max(w.opt.Config.Postgres.PollInterval, time.Second))
	defer cancel()
	var last int32
	for retry.Wait(ctx, holderInterval) == nil {
		pid, err := w.readHolder(ctx)
		if err != nil || last != 0 && pid != last {
			return
		}
		last = pid
	}
}

// readHolder returns the PID of the slot's walsender, or pgx.ErrNoRows if it has none.
func (w *wiring) readHolder(ctx context.Context) (int32, error) {
	ctx, cancel := context.WithTimeout(ctx, holderTimeout)
	defer cancel()
	var pid int32
	err := pg.Borrow(ctx, w.slotMonitor, func(ctx context.Context, conn *pgx.Conn) error {
		ctx, cancel := context.WithTimeout(ctx, 10*holderTimeout) // this one closes the connection
		defer cancel()
		return pg.InquireRow(ctx, conn, holderSQL, w.opt.Config.Postgres.Slot).Scan(&pid)
	})
	if err != nil {
		return 0, err // the monitor may still write to pid
	}
	return pid, nil
}
