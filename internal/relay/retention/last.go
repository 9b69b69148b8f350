package retention

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
)

// beyondAllAges is greater than the age of any row.
const beyondAllAges = "8589934592"

// xidAtAge is SQL for the 64-bit id of the transaction of some age. Unlike ages, ids can be compared between statements.
func xidAtAge(age string) string {
	return "(select x::text::bigint + age(x::xid) from pg_snapshot_xmax(pg_current_snapshot()) x) - " + age
}

// bound is SQL for the age beyond which rows are published and in no gap.
func (r *rule) bound() string {
	return oldest(slices.Concat(r.gaps, r.published, []string{"-" + beyondAllAges}))
}

// keepLast adds the table's newest published transaction to the rule, unless the relays name one that is older than
// all rows that may be missing one day. The relay needs such a row to fill a gap.
func (w *walk) keepLast(ctx context.Context) error {
	r := w.rule
	if r.blocked != "" {
		return nil
	}
	bound := r.bound()
	isOlder := "false"
	if len(r.last) > 0 {
		isOlder = oldest(r.last) + " > " + bound
	}
	var named bool
	var before int64
	if err := w.Conn.QueryRow(ctx, "select "+isOlder+", "+xidAtAge(bound)).Scan(&named, &before); err != nil || named {
		return err
	}
	if w.table.aggregate != "" {
		return w.keepAggregateIfLast(ctx)
	}
	var candidates []location
	for l := range locations(w.state.heaps...) {
		if l.isStale(w.at) || l.changed {
			if err := w.count(ctx, l); err != nil {
				return err
			}
		}
		if l.maxXID != 0 && l.minXID < before {
			candidates = append(candidates, l)
		}
	}
	age, err := w.findLast(ctx, candidates, bound)
	r.last = append(r.last, age)
	return err
}

// findLast returns the age, as SQL, of the newest row in some spans that is older than bound. If the schedule is out
// of date, it finds an older row or none, and the rule keeps more rows.
func (w *walk) findLast(ctx context.Context, candidates []location, bound string) (string, error) {
	slices.SortFunc(candidates, func(a, b location) int { return cmp.Compare(b.maxXID, a.maxXID) })
	age, newest := beyondAllAges, int64(math.MinInt64)
	for _, l := range candidates {
		if l.maxXID <= newest {
			break
		}
		w.table.leaf = l.leaf
		sql := "select xmin::text, " + xidAtAge(pg.RowAge("xmin")) + " from " + w.table.rows(w.blockCondition()) +
			" and not (" + youngerThan([]string{bound}) + ") order by 2 desc limit $1"
		var xmin string
		var xid int64
		err := w.table.work(false).Do(ctx, w.Conn, func(tx pgx.Tx) error {
			return tx.QueryRow(ctx, sql, 1, firstTID(l.block), firstTID(l.block+spanBlocks)).Scan(&xmin, &xid)
		})
		switch {
		case errors.Is(err, pgx.ErrNoRows):
		case err != nil:
			return "", err
		case xid > newest:
			age, newest = pg.RowAge(pg.QuoteLiteral(xmin)+"::xid"), xid
		}
	}
	return age, nil
}
