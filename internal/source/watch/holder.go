package watch

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
)

// holderTimeout bounds the wait for an answer. The server may have failed.
const holderTimeout = time.Second

const holderSQL = `select active_pid from pg_catalog.pg_replication_slots where slot_name = $1 and active`

// SlotHolder returns the PID of the slot's walsender, or zero if it has none or the query fails. The next attempt
// at a session reports a lasting failure.
func SlotHolder(ctx context.Context, conn *pgx.Conn, name string) (pid int32) {
	ctx, cancel := context.WithTimeout(ctx, holderTimeout)
	defer cancel()
	_ = pg.InquireRow(ctx, conn, holderSQL, name).Scan(&pid)
	return pid
}
