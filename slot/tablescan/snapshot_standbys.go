package tablescan

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// AwaitStandbys waits until the standbys of synchronized_standby_slots have all that the snapshot sees: else a failover could
// take back what is in Kafka. It does not wait for one that is away or hangs, because an open snapshot holds up vacuum. Then
// the error is a pg.ErrNoStandby.
func (s *Snapshot) AwaitStandbys(ctx context.Context) error {
	return slot.AwaitStandbys(ctx, s.conn, s.opt.Slot, s.history.LSN)
}

// awaitReplay waits until the standby that is read has replayed the WAL that its primary has at this moment, so that
// the snapshot sees every transaction committed before.
func (s *Snapshot) awaitReplay(ctx context.Context, primary *pgx.Conn) error {
	end, _, err := slot.Ended(ctx, primary)
	if err != nil {
		return err
	}
	for deadline := time.Now().Add(s.opt.Wait); ; {
		var there bool
		if err := s.conn.QueryRow(ctx, "select pg_last_wal_replay_lsn() >= $1::pg_lsn", end.String()).Scan(&there); err != nil {
			return catalog.Describe("wait for the standby", err)
		}
		if there {
			return nil
		}
		if time.Now().After(deadline) {
			return &pg.Error{
				Err:  context.DeadlineExceeded,
				Text: fmt.Sprintf("the standby did not reach the primary's position %s within %s", end, s.opt.Wait),
				Fix:  problem.Plain("walpost retries automatically; check the standby's log for why WAL replay is lagging"),
			}
		}
		if err := retry.Wait(ctx, 20*time.Millisecond); err != nil {
			return err
		}
	}
}
