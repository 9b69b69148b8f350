package watch

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// holderTimeout bounds the wait for an answer. The monitor may be connected to a server that has failed.
const holderTimeout = time.Second

const holderSQL = `select active_pid from pg_catalog.pg_replication_slots where slot_name = $1 and active`

// SlotHolder returns the PID of the slot's walsender, or zero if it has none or the query fails. The next attempt
// at a session reports a lasting failure.
func SlotHolder(ctx context.Context, monitor *slot.Monitor, name string) int32 {
	ctx, cancel := context.WithTimeout(ctx, holderTimeout)
	defer cancel()
	var pid int32
	err := monitor.Borrow(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		ctx, cancel := context.WithTimeout(ctx, 10*holderTimeout) // this one closes the connection
		defer cancel()
		return pg.InquireRow(ctx, conn, holderSQL, name).Scan(&pid)
	})
	if err != nil {
		return 0 // the monitor may still write to pid
	}
	return pid
}
