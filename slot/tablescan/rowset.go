package tablescan

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// rowSet is the rows of a table that meet all its conditions. No index covers xmin, so finding them costs a scan.
// locate does that scan once, and later queries visit only the blocks that it has found.
type rowSet struct {
	conn       *pgx.Conn
	def        *catalog.Definition
	conditions []string
	// blocks is a FROM item that stands for the table and contains at least these rows. If empty, the table is read.
	blocks string
	// contiguous reports that the set has every row that was written during some period.
	contiguous bool
}

// where returns the rows of the set that also meet the conditions.
func (r rowSet) where(conditions ...string) rowSet {
	r.conditions = slices.Concat(r.conditions, conditions)
	return r
}

// String returns the SQL that follows FROM in a query of the rows.
func (r rowSet) String() string {
	from := cmp.Or(r.blocks, fromClause(r.def))
	if len(r.conditions) == 0 {
		return from
	}
	return from + " where (" + strings.Join(r.conditions, ") and (") + ")"
}

// locateSQL returns the first and the last selected row of every 32 blocks. Partitions share the ranges, so that no
// block is in two of them. It returns no row if so much is selected that a list of ranges would not pay.
const locateSQL = `
select coalesce(array_agg(first order by first), '{}')::text, coalesce(array_agg(last order by first), '{}')::text
  from (select min(ctid) as first, max(ctid) as last, count(*) as n
          from (select ctid from %s limit 1000000) selected
         group by (ctid::text::point)[0]::bigint / 32) ranges
having coalesce(sum(n), 0) < 1000000 and count(*) <= 20000`

// blocksSQL reads those ranges. OFFSET keeps outer conditions away, which leaves the planner only a TID range scan.
const blocksSQL = `(
select found.* from unnest(%s::tid[], %s::tid[]) walpost_range (walpost_first, walpost_last),
       lateral (select tableoid, ctid, xmin, cmin, * from %s where ctid between walpost_first and walpost_last offset 0) found
) %s`

// locate scans for the rows, and returns a value for the field blocks that is exact in the current snapshot.
func (r rowSet) locate(ctx context.Context) (string, error) {
	hasRangeScans := !strings.HasPrefix(r.conn.PgConn().ParameterStatus("server_version"), "13")
	if len(r.conditions) == 0 || !hasRangeScans {
		return "", nil
	}
	var first, last string
	switch err := r.query(ctx, fmt.Sprintf(locateSQL, r), &first, &last); {
	case errors.Is(err, pgx.ErrNoRows):
		return "", nil
	case err != nil:
		return "", err
	}
	return fmt.Sprintf(blocksSQL, pg.QuoteLiteral(first), pg.QuoteLiteral(last), fromClause(r.def), pg.QuoteIdent(r.def.Name)), nil
}

// query scans the only row of a statement, which is too long and too specific for the statement cache.
func (r rowSet) query(ctx context.Context, sql string, into ...any) error {
	err := r.conn.QueryRow(ctx, sql, pgx.QueryExecModeExec).Scan(into...)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return catalog.Describe("read "+r.def.String(), err)
	}
	return err
}

// exists reports whether the set has a row.
func (r rowSet) exists(ctx context.Context) (found bool, err error) {
	err = r.query(ctx, fmt.Sprintf("select exists (select from %s)", r), &found)
	return found, err
}

// Span is a number of rows, and when the first and the last of them were written. Unknown times are zero.
type Span struct {
	Rows        int64
	First, Last time.Time
}

const (
	spanSQL = `select count(*), count(%[2]s) = count(*), min(%[2]s)::timestamptz, max(%[2]s)::timestamptz from %[1]s`
	noTime  = "null::timestamptz"
)

// span counts the rows. written is SQL for a row's time, or empty. allTimed reports that every row has a finite time.
func (r rowSet) span(ctx context.Context, written string) (s Span, allTimed bool, err error) {
	var first, last *time.Time
	err = r.query(ctx, fmt.Sprintf(spanSQL, r, Finite(cmp.Or(written, noTime))), &s.Rows, &allTimed, &first, &last)
	if first != nil && last != nil {
		s.First, s.Last = first.UTC(), last.UTC()
	}
	return s, allTimed, err
}
