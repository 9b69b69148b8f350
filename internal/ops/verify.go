package ops

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/cli"
	"github.com/walpost/walpost/internal/continuity"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// WithLostSlot adds the gap of an invalidated or missing slot, unless a relay has recorded it.
func WithLostSlot(ctx context.Context, conn *pgx.Conn, name string, gaps []checkpoint.Gap) ([]checkpoint.Gap, error) {
	if slices.ContainsFunc(gaps, func(g checkpoint.Gap) bool {
		return g.To == 0 && (g.Reason == checkpoint.SlotLost || g.Reason == checkpoint.SlotMissing)
	}) {
		return gaps, nil
	}
	info, err := slot.Inspect(ctx, conn, name)
	if err != nil {
		return nil, err
	}
	left, err := checkpoint.Read(ctx, conn, name)
	if err != nil {
		return nil, err
	}
	if gap := gapOfSlot(info, left, conn.Config().Database); gap != nil {
		gaps = append(gaps, *gap)
	}
	return gaps, nil
}

// gapOfSlot returns nil if the slot is sound or not expected to exist: another tool may have written the topics, a
// standby has its own slots, and "walpost slot drop" leaves a checkpoint without a publication.
func gapOfSlot(info *slot.Info, left *checkpoint.Checkpoint, database string) *checkpoint.Gap {
	broken := slot.CheckSlot(info, database)
	reason := continuity.SlotGoneReason(broken)
	expected := !info.InRecovery && left.Known() && left.Publication != ""
	if reason == "" || reason == checkpoint.SlotMissing && !expected {
		return nil
	}
	gap := continuity.SlotGone(cmp.Or(left, &checkpoint.Checkpoint{}), reason, broken.Error())
	gap.NotedAt = time.Now()
	return &gap
}

// olderSQL looks for a transaction that may still commit rows with an earlier time. Without pg_read_all_stats, a role sees
// only when its own have begun.
const olderSQL = `
select exists (select from pg_stat_activity where datname = current_database() and backend_type = 'client backend' and backend_xid is not null and xact_start < $1)
    or exists (select from pg_prepared_xacts where database = current_database() and prepared < $1)`

// DayEnded returns an error while the day before end can still get events, because a proven day is never compared
// again.
func DayEnded(ctx context.Context, conn *pgx.Conn, end time.Time) error {
	var older bool
	if err := conn.QueryRow(ctx, olderSQL, end).Scan(&older); err != nil {
		return Exit(pg.Describe(err))
	}
	if !older {
		return nil
	}
	return &cli.Exit{
		Code: cli.Findings, Err: fmt.Errorf("a transaction from before %s is still open, and may add events to the day before", end.Format(time.DateOnly)),
		HintText: "run this again when it has ended; pg_stat_activity and pg_prepared_xacts show it",
	}
}
