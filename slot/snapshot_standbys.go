package slot

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/pg"
)

// lackingSQL finds a standby of synchronized_standby_slots that lacks WAL below $2, first one that is away. As for the
// stream, the setting counts only for a failover slot on a primary. Before 17 there is neither the setting nor that column.
const lackingSQL = `
select slot_name::text, active, coalesce(restart_lsn, '0/0')::text from pg_replication_slots
 where slot_type = 'physical' and coalesce(restart_lsn, '0/0') < $2::text::pg_lsn and not pg_is_in_recovery()
   and slot_name::text = any (regexp_split_to_array(lower(current_setting('synchronized_standby_slots', true)), '[\s,"]+'))
   and exists (select from pg_replication_slots s where s.slot_name = $1 and to_jsonb(s) ->> 'failover' = 'true')
 order by active, restart_lsn limit 1`

// AwaitStandbys waits until the standbys of synchronized_standby_slots have all that the snapshot sees: else a failover could
// take back what is in Kafka. It does not wait for one that is away or hangs, because an open snapshot holds up vacuum. Then
// the error is a pg.ErrNoStandby.
func (s *Snapshot) AwaitStandbys(ctx context.Context) error {
	for was, moved := "", time.Now(); ; {
		var name, at string
		var connected bool
		switch err := s.conn.QueryRow(ctx, lackingSQL, s.opt.Slot, s.history.LSN.String()).Scan(&name, &connected, &at); {
		case errors.Is(err, pgx.ErrNoRows):
			return nil
		case err != nil:
			return pg.Describe(err)
		case connected && at != was: // one that only lags would never reach a newer snapshot either
			was, moved = at, time.Now()
		case !connected || time.Since(moved) > lagsAfter:
			why := "no standby is connected to"
			if connected {
				why = "replication is stalled on"
			}
			return &pg.Error{
				Err:  pg.ErrNoStandby,
				Text: fmt.Sprintf("the relay withholds rows until every standby in synchronized_standby_slots has received them: %s slot %q", why, name),
				Fix:  heldError("").Remedy(),
			}
		}
		if err := retry.Wait(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}
}

// awaitReplay waits until the standby that is read has replayed the WAL that its primary has at this moment, so that
// the snapshot sees every transaction committed before.
func (s *Snapshot) awaitReplay(ctx context.Context, primary *pgx.Conn) error {
	end, _, err := Ended(ctx, primary)
	if err != nil {
		return err
	}
	for deadline := time.Now().Add(s.opt.Wait); ; {
		var there bool
		if err := s.conn.QueryRow(ctx, "select pg_last_wal_replay_lsn() >= $1::pg_lsn", end.String()).Scan(&there); err != nil {
			return describe("wait for the standby", err)
		}
		if there {
			return nil
		}
		if time.Now().After(deadline) {
			return &pg.Error{
				Err:      context.DeadlineExceeded,
				Text:     fmt.Sprintf("the standby did not reach the primary's position %s within %s", end, s.opt.Wait),
				HintText: "walpost retries automatically; check the standby's log for why WAL replay is lagging",
			}
		}
		if err := retry.Wait(ctx, 20*time.Millisecond); err != nil {
			return err
		}
	}
}
