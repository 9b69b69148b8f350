package retention

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// LimitToAggregate makes a sweep of the table an erasure: it sees only one aggregate's rows, and ignores their age.
// A table without a column for the type is taken to have only that type.
func (t *Table) LimitToAggregate(aggregateType, id string) {
	if t.LacksOnlyTime {
		t.Refused = nil
		t.Written = "now()"
	}
	if t.Refused == nil && t.AggregateID == "" {
		t.Refused = &pg.Error{Text: "no column has the aggregate's id", Fix: problem.Plain("set the column aggregate_id in postgres.tables")}
	}
	t.aggregate = t.hasText(t.AggregateID, id)
	if t.AggregateType != "" {
		t.aggregate += " and " + t.hasText(t.AggregateType, aggregateType)
	}
}

// keyTypes are the types for which catalog.Definition.Takes knows whether a comparison with some text is valid.
var keyTypes = []uint32{
	pgtype.TextOID, pgtype.VarcharOID, pgtype.BPCharOID, pgtype.UUIDOID, pgtype.Int2OID, pgtype.Int4OID, pgtype.Int8OID,
}

// hasText is the condition that a column of row t has this text. A second comparison, in the column's type, can use an index.
func (t *Table) hasText(column, text string) string {
	condition := pg.QuoteLiteral(text) + " in (" + t.textForms(column) + ")"
	isKey := func(c catalog.Column) bool {
		return c.Name == column && slices.Contains(keyTypes, c.TypeOID)
	}
	switch {
	case !slices.ContainsFunc(t.Def.Columns, isKey):
		return condition
	case !t.Def.Takes(column, text):
		return "false"
	}
	return "t." + pg.QuoteIdent(column) + " = " + pg.QuoteLiteral(text) + " and " + condition
}

// ignoreAge makes every row expired, including undated ones, and keeps the schedule from skipping any.
func (w *walk) ignoreAge() {
	w.table.Written = "coalesce(" + w.table.Written + ", now())"
	w.at.cutoff = time.Date(294276, 1, 1, 0, 0, 0, 0, time.UTC) // PostgreSQL's last year
	w.state = &tableState{}
}

// extent is the part of a span that has rows of the aggregate.
type extent struct {
	Block, Blocks int64
	Published     []int64 // the ids of their transactions, as far as they are published; see xidAtAge
}

// findAggregate locates the aggregate's rows with one query for each heap, so that the deleting transactions are
// short even without an index.
func (w *walk) findAggregate(ctx context.Context) error {
	w.extents = make(map[*heap][]extent)
	for _, h := range w.state.heaps {
		w.table.leaf = &h.leaf
		sql := fmt.Sprintf(`
select min(block), max(block) - min(block) + 1, array_agg(distinct xid) filter (where published)
  from (select (t.ctid::text::point)[0]::bigint as block, %s as xid, not (%s) as published from %s) found
 group by block / %d`,
			xidAtAge(pg.RowAge("xmin")), youngerThan([]string{w.rule.bound()}), w.table.rows(w.table.aggregate), spanBlocks)
		err := w.table.work(false).Do(ctx, w.Conn, func(tx pgx.Tx) (err error) {
			rows, _ := tx.Query(ctx, sql)
			w.extents[h], err = pgx.CollectRows(rows, pgx.RowToStructByPos[extent])
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// keepAggregateIfLast adds the aggregate's newest published transaction to the rule, unless the table has a newer one.
// The search begins at the table's end, where it usually stops.
func (w *walk) keepAggregateIfLast(ctx context.Context) error {
	var published []int64
	for _, extents := range w.extents {
		for _, e := range extents {
			published = append(published, e.Published...)
		}
	}
	if len(published) == 0 {
		return nil
	}
	newest := slices.Max(published)
	for _, l := range slices.Backward(slices.Collect(locations(w.state.heaps...))) {
		w.table.leaf = l.leaf
		sql := "select exists (select from " + w.table.rows(w.blockCondition()) +
			" and not (" + youngerThan([]string{w.rule.bound()}) + ") and " + xidAtAge(pg.RowAge("xmin")) + " > $1)"
		var hasNewer bool
		err := w.table.work(false).Do(ctx, w.Conn, func(tx pgx.Tx) error {
			return tx.QueryRow(ctx, sql, newest, firstTID(l.block), firstTID(l.block+spanBlocks)).Scan(&hasNewer)
		})
		if err != nil || hasNewer {
			return err
		}
	}
	w.rule.last = append(w.rule.last, xidAtAge(fmt.Sprint(newest))) // the same subtraction turns an id into its age
	return nil
}

// eraseIn applies the rule to the aggregate's rows in one heap.
func (w *walk) eraseIn(ctx context.Context, h *heap) error {
	var left span
	for _, e := range w.extents[h] {
		for more := true; more; {
			err := w.pace(ctx, func() (err error) {
				more, err = w.piece(ctx, e.Block, e.Blocks, &left.contents)
				return err
			})
			if pg.IsLocked(err) {
				w.result.Locked++
				break
			}
			if err != nil {
				return err
			}
		}
	}
	w.report(&heap{spans: []span{left}})
	return nil
}
