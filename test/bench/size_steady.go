package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"
)

// The steady state runs in compressed time: about one range of 128 blocks expires each second.
const (
	steadyRows      = 100_000
	steadyNoteBytes = 1800
	steadyPeriod    = 200 * time.Second
	steadyRetention = time.Hour
	steadyCleanups  = 10
)

var (
	colDeleted  = col("deleted_rows", "rows deleted", 0)
	colInRanges = col("rows_in_their_ranges", "rows in their ranges", 0)
	colScanned  = col("scanned_rows", "rows scanned", 0)
	colGrown    = col("table_growth", "table size / before", 2)
)

// deletedRangesSQL counts the rows of rows_before that are gone, and all rows of the ranges that they were in.
const deletedRangesSQL = `
select coalesce(sum(deleted), 0), coalesce(sum(total), 0)
  from (select count(*) - count(event_id) as deleted, count(*) as total from rows_before left join outbox_events using (seq) group by block_range) ranges
 where deleted > 0`

// measureSteadyState reports what cleanup scans while new rows reuse the space of deleted ones. It counts rows, because
// PostgreSQL counts a block again for each row that is deleted from it.
func (r *rig) measureSteadyState(ctx context.Context, report *Result) error {
	o := &largeOutbox{rig: r, name: "bench_steady", noteBytes: steadyNoteBytes}
	defer o.closeRelay()
	if err := o.create(ctx, o.loadRows(steadyRows, time.Now().Add(-steadyRetention), steadyPeriod)); err != nil {
		return err
	}
	err := inOrder(o.install(), o.startCleanup(steadyRetention), o.replaceDeleted, o.awaitCleanup,
		o.execute("create temporary table rows_before as select seq, (ctid::text::point)[0]::bigint / 128 as block_range from outbox_events"))(ctx)
	if err != nil {
		return err
	}
	before, err := o.readCounters(ctx)
	if err != nil {
		return err
	}
	var expired time.Time // older rows had expired before the last cleanup began
	for range steadyCleanups {
		expired = time.Unix(int64(o.lastCleanup), 0).Add(-steadyRetention)
		if err := inOrder(o.replaceDeleted, o.awaitCleanup)(ctx); err != nil {
			return err
		}
	}
	if err := o.stopRelay(ctx); err != nil {
		return err
	}
	var deleted, inRanges float64
	after, err := o.readCounters(ctx)
	if err := errors.Join(err, o.sql.QueryRow(ctx, deletedRangesSQL).Scan(&deleted, &inRanges)); err != nil {
		return err
	}
	if deleted == 0 {
		return errors.New("the cleanups deleted no row")
	}
	overdue, err := o.overdueSeconds(ctx, expired)
	if err != nil {
		return err
	}
	scanned := after.rows - before.rows
	sheet := newSheet("an outbox in its steady state", colDeleted, colInRanges, colScanned, colGrown)
	sheet.add(number(steadyRows, 0)+" rows", fmt.Sprint(steadyCleanups, " cleanups"),
		values{colDeleted: deleted, colInRanges: inRanges, colScanned: scanned, colGrown: after.size / before.size})
	report.Sheets = append(report.Sheets, sheet)
	report.Floors = append(report.Floors,
		Floor{Name: "steady state, scanned against the ranges deleted from", Limit: 5, Value: once(scanned / inRanges)},
		Floor{Name: "steady state, oldest row of cleanup --plan overdue by", Limit: 0, Unit: " s", Value: once(overdue)})
	return o.dropSlot(ctx)
}

// replaceDeleted vacuums the table, and writes as many new rows as cleanup has deleted.
func (o *largeOutbox) replaceDeleted(ctx context.Context) error {
	var rows int
	if err := o.sql.QueryRow(ctx, "select count(*) from outbox_events").Scan(&rows); err != nil {
		return err
	}
	return inOrder(o.execute("vacuum (index_cleanup on) outbox_events"), o.write(max(steadyRows-rows, 1)))(ctx)
}

// overdueSeconds returns by how much the oldest row that "cleanup --plan" would delete precedes a time, or zero.
func (o *largeOutbox) overdueSeconds(ctx context.Context, expired time.Time) (float64, error) {
	out, err := o.output(ctx, "cleanup", "--plan", "--retention-published", steadyRetention.String(), "-o", "json")
	if err != nil {
		return 0, err
	}
	var plan struct{ Tables []struct{ Oldest time.Time } }
	if err := json.Unmarshal(out, &plan); err != nil || len(plan.Tables) != 1 {
		return 0, fmt.Errorf("unexpected output of cleanup --plan: %s", out)
	}
	if plan.Tables[0].Oldest.IsZero() {
		return 0, nil
	}
	return max(expired.Sub(plan.Tables[0].Oldest).Seconds(), 0), nil
}
