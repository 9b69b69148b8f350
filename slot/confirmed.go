package slot

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/slot/catalog"
)

// ConfirmedBefore gives a transaction id: the slot has confirmed everything that older
// transactions wrote. It waits until the relay that streams from the slot has confirmed what is
// committed now. The id is empty when that takes longer.
func ConfirmedBefore(ctx context.Context, conn *pgx.Conn, name string, wait time.Duration) (xid string, err error) {
	return confirmed(ctx, conn, "pg_snapshot_xmin", name, wait)
}

// ConfirmedSeen gives a transaction id that an open transaction does not hold back: the slot has confirmed what older
// transactions wrote, as far as one could see it before the call. Else it is as ConfirmedBefore.
func ConfirmedSeen(ctx context.Context, conn *pgx.Conn, name string, wait time.Duration) (xid string, err error) {
	return confirmed(ctx, conn, "pg_snapshot_xmax", name, wait)
}

func confirmed(ctx context.Context, conn *pgx.Conn, bound, name string, wait time.Duration) (xid string, err error) {
	const doing = "read the slot's confirmed position"
	var end string
	if err := conn.QueryRow(ctx, "select "+bound+"(pg_current_snapshot())::text").Scan(&xid); err != nil {
		return "", catalog.Describe(doing, err)
	}
	// Read later: the commits of all transactions that had ended are before it.
	if err := conn.QueryRow(ctx, "select "+writtenLSN).Scan(&end); err != nil {
		return "", catalog.Describe(doing, err)
	}
	for deadline := time.Now().Add(wait); ; {
		var reached bool
		err := conn.QueryRow(ctx, "select coalesce((select confirmed_flush_lsn >= $2::pg_lsn from pg_replication_slots where slot_name = $1), false)", name, end).Scan(&reached)
		if err != nil {
			return "", catalog.Describe(doing, err)
		}
		if reached {
			return xid, nil
		}
		if time.Now().After(deadline) {
			return "", nil
		}
		if err := retry.Wait(ctx, 50*time.Millisecond); err != nil {
			return "", err
		}
	}
}
