package replaycmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// prepareRowTimes records what dates the rows of a new run, and checks that it suits a range of time.
func (r *replaying) prepareRowTimes(ctx context.Context) (err error) {
	sel := r.sel
	if r.before == nil {
		if sel.hasRange() {
			sel.TimeColumn = cmp.Or(sel.TimeColumn, r.Config.Retention.TimeColumn)
		}
		sel.RowTimes, err = r.RowTimes(ctx, r.source.Tables, sel.TimeColumn)
	}
	if err != nil || !sel.hasRange() {
		return err
	}
	return r.CheckTimeRange(ctx, sel.TimeColumn)
}

// refuseOtherRowTimes refuses to resume a run for which another time column or zone changes the rows or their order.
func (r *replaying) refuseOtherRowTimes(ctx context.Context) error {
	if r.before == nil || !r.sel.hasRange() && !r.plan.lost {
		return nil
	}
	began, err := r.originalRowTimes(ctx)
	if err != nil {
		return err
	}
	times, err := r.RowTimes(ctx, r.source.Tables, r.sel.TimeColumn)
	for table, written := range times {
		if was, known := began[table]; known && was != written {
			return cli.UsageError(fmt.Sprintf("run %s dated the rows of %s by %s, and cannot continue with %s", r.before.Run, table, was, written),
				"omit --resume, and select the events again")
		}
	}
	return err
}

// firstClockSQL returns the time column of a run without Selection.RowTimes: the first one that defaults to the clock.
const firstClockSQL = `
select coalesce((select attname::text from pg_attribute join pg_attrdef on adrelid = attrelid and adnum = attnum, pg_get_expr(adbin, adrelid) fill
                  where attrelid = $1::bigint::oid and fill ~ '^(now\(\)|CURRENT_TIMESTAMP|LOCALTIMESTAMP|(transaction|clock)_timestamp\(\))'
                  order by fill like 'clock%' desc, attnum limit 1), '')`

// originalRowTimes returns the expressions that dated the rows when the run began.
func (r *replaying) originalRowTimes(ctx context.Context) (map[string]string, error) {
	if r.sel.RowTimes != nil {
		return r.sel.RowTimes, nil
	}
	began := make(map[string]string)
	for _, def := range r.source.Tables {
		var column string
		if err := r.Conn.QueryRow(ctx, firstClockSQL, int64(def.OID)).Scan(&column); err != nil {
			return nil, pg.Describe(err)
		}
		inUTC := *def
		inUTC.TimeZone = ""
		times, err := r.RowTimes(ctx, []*catalog.Definition{&inUTC}, cmp.Or(r.sel.TimeColumn, column))
		if err != nil {
			return nil, err
		}
		maps.Copy(began, times)
	}
	return began, nil
}
