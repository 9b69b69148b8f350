package retention

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// walk goes through the heaps of one table.
type walk struct {
	*Sweeper
	table  Table
	state  *tableState
	at     moment
	rule   *rule   // nil: not determined yet
	gaps   []int64 // that it knows
	ledger *ledger
	result *Result
	step   step
	blocks int64 // of the next piece; doubles after a piece that has deleted nothing

	extents map[*heap][]extent // in an erasure, where the aggregate's rows are
}

// errInUse ends a walk because a reader needs the rows. Result.Blocked names the reader.
var errInUse = errors.New("the rows are in use")

// skipIfIdle counts the table's new rows, and completes the result from the schedule if nothing is due.
func (w *walk) skipIfIdle(ctx context.Context) (skipped bool, err error) {
	previous, r := w.state.previous, w.result
	if previous == nil || previous.Blocked != "" || previous.Gap != nil {
		return false, nil
	}
	if err := w.listHeaps(ctx); err != nil {
		return false, err
	}
	for l := range locations(w.state.heaps...) {
		if l.changed && !l.isDue(w.at) {
			w.table.checked = w.facts.areAllPlain(ctx)
			if err := w.count(ctx, l); pg.IsLocked(err) {
				r.Locked++
			} else if err != nil {
				return false, err
			}
		}
	}
	if w.state.isDue(w.at) {
		return false, nil
	}
	r.Slow, r.Idle, r.newestDeleted = previous.Slow, previous.Idle, previous.newestDeleted
	w.report(w.state.heaps...)
	return true, nil
}

// listHeaps updates the schedule with the table's partitions and their sizes.
func (w *walk) listHeaps(ctx context.Context) error {
	leaves, err := w.leaves(ctx, &w.table)
	if err == nil {
		w.state.update(w.at, leaves)
	}
	return err
}

// sweepTable determines the table's rule, and applies it to what is due.
func (w *walk) sweepTable(ctx context.Context) (err error) {
	r := w.result
	if !w.facts.areAllPlain(ctx) {
		if err := (&Table{Def: w.table.Def}).work(true).Check(ctx, w.Conn); err != nil {
			return err
		}
	}
	w.table.checked = true
	if w.gaps, err = w.openGaps(ctx); err != nil {
		return err
	}
	if err := w.yieldToReaders(ctx); err != nil {
		return err
	}
	if err := w.listHeaps(ctx); err != nil { // first, so that the rule knows of every partition that is swept
		return err
	}
	rule, err := w.look(ctx, &w.table)
	if err != nil {
		return err
	}
	w.rule = &rule
	r.Blocked, r.Fix, r.Gap, r.Slow, r.Idle = rule.blocked, rule.hint, rule.gap, rule.slow, rule.idle
	w.state.recordObstacle(w.at, rule.blocked+rule.gap.String())
	if w.table.aggregate != "" {
		err = w.findAggregate(ctx)
		if err != nil {
			return err
		}
	}
	if err := w.keepLast(ctx); err != nil {
		return err
	}
	if w.ledger, err = openLedger(ctx, w.Conn, r.Table, rule.without); err != nil {
		return err
	}
	checked, err := pg.IsPowerful(ctx, w.Conn)
	if err != nil {
		return err
	}
	if checked {
		w.step = checkedStep
	}
	w.blocks = w.step.blocks
	for _, h := range w.state.heaps {
		if err := w.sweepHeap(ctx, h); err != nil {
			return err
		}
		w.showProgress(location{leaf: &h.leaf, block: h.Blocks})
	}
	r.newestDeleted = w.ledger.newest()
	return nil
}

// yieldToReaders returns errInUse if a reader needs the rows.
func (w *walk) yieldToReaders(ctx context.Context) error { return w.checkReaders(ctx, w.ask()) }

// sweepHeap drops a partition, or visits the spans of a heap that are due.
func (w *walk) sweepHeap(ctx context.Context, h *heap) error {
	w.table.leaf = &h.leaf
	if w.table.aggregate != "" {
		return w.eraseIn(ctx, h)
	}
	whole := w.rule.blocked == "" && h.mayBeDropped(w.at)
	if whole {
		if dropped, err := w.dropWithRows(ctx); dropped || err != nil {
			return err
		}
	}
	before := w.result.Deleted.Rows
	for l := range locations(h) {
		if whole || l.changed || l.isDue(w.at) {
			if err := w.visit(ctx, l); err != nil {
				return err
			}
		}
		w.showProgress(l)
	}
	w.report(h)
	if !whole || w.Plan || slices.ContainsFunc(h.spans, func(s span) bool { return !s.isEmpty() }) {
		return nil
	}
	return w.dropEmptied(ctx, w.result.Deleted.Rows-before)
}

// visit applies the rule to a span. A span with a locked piece keeps its counts, and stays due.
func (w *walk) visit(ctx context.Context, l location) error {
	var left contents
	before := *w.result
	for block, end := l.block, min(l.block+spanBlocks, l.leaf.Blocks); block < end; {
		blocks, deleted, more := min(w.blocks, end-block), w.result.Deleted.Rows, false
		err := w.pace(ctx, func() (err error) {
			more, err = w.piece(ctx, block, blocks, &left)
			return err
		})
		if pg.IsLocked(err) {
			w.result.Locked++
		} else if err != nil {
			return err
		}
		if !more {
			block += blocks
		}
		if w.blocks = min(2*w.blocks, spanBlocks); w.result.Deleted.Rows > deleted {
			w.blocks = w.step.blocks
		}
	}
	if w.result.Locked == before.Locked {
		l.recordVisit(w.at, left, w.result.Deleted.Rows > before.Deleted.Rows)
	}
	return nil
}

// count reads a span without the table's rule, which is enough if all its rows are young.
func (w *walk) count(ctx context.Context, l location) error {
	w.table.leaf = l.leaf
	var found contents
	err := w.pace(ctx, func() error {
		return w.table.work(false).Do(ctx, w.Conn, func(tx pgx.Tx) (err error) {
			fate := "case when " + w.table.Written + " >= $1 then '" + string(Young) + "' else 'expired' end"
			found, _, err = w.scan(ctx, tx, w.seenSQL(fate)+countSQL, l.block, spanBlocks)
			return err
		})
	})
	if err != nil {
		return err
	}
	if !l.isDue(w.at) && found.countExpired() > l.countExpired() {
		w.state.backdatedUntil = w.at.sweep + maxRetry
	}
	l.recordCount(w.at, found)
	w.showProgress(l)
	return nil
}

// pace runs one transaction unless a reader needs the rows, and then rests for the sake of the application.
func (w *walk) pace(ctx context.Context, transaction func() error) error {
	if w.Plan {
		return transaction()
	}
	if w.rule != nil {
		if err := w.yieldToReaders(ctx); err != nil {
			return err
		}
	}
	began := w.now()
	err := transaction()
	rest := w.now().Sub(began)
	if !w.Hurry {
		rest *= calm
	}
	return cmp.Or(w.pause(ctx, rest), err)
}

// showProgress reports that the table is done up to the end of a span.
func (w *walk) showProgress(l location) {
	if w.Show == nil {
		return
	}
	var done, total int64
	for _, h := range w.state.heaps {
		if &h.leaf == l.leaf {
			done = total + min(l.block+spanBlocks, h.Blocks)
		}
		total += h.Blocks
	}
	w.Show(w.result.Table, done, total)
}

// report adds the counts of all spans to the result, whether or not this sweep has visited them.
func (w *walk) report(heaps ...*heap) {
	for l := range locations(heaps...) {
		for fate, rows := range l.all {
			if fate != deletable {
				w.keep(fate, rows)
			} else if w.Plan {
				w.result.Deleted.plus(rows)
			}
		}
	}
}

// keepingSQL finds the triggers that can keep a row from being deleted.
const keepingSQL = `
select coalesce(string_agg(quote_ident(tgname), ', ' order by tgname), '') from pg_trigger
 where tgrelid = $1 and not tgisinternal and tgenabled in ('O', 'A') and tgtype & 11 = 11`

// undeletable is an error where a trigger has kept all rows that were to be deleted. Else another session
// was faster.
func (w *walk) undeletable(ctx context.Context) error {
	name := w.table.leaf.quoted()
	var triggers string
	if err := w.Conn.QueryRow(ctx, keepingSQL, w.table.leaf.OID).Scan(&triggers); err != nil || triggers == "" {
		return err
	}
	return &problem.Error{
		Kind: catalog.ErrTable, Text: "rows of " + w.result.Table + " cannot be deleted: a trigger of " + name + " keeps them: " + triggers,
		Fix: problem.Plain("make the trigger return OLD for published rows, or disable it: alter table " + name + " disable trigger NAME"),
	}
}

const (
	inBlocks = `t.ctid >= $2::text::tid and t.ctid < $3::text::tid`
	// PostgreSQL 13, which can be polled, would read the whole table for that, again for each piece. It finds rows by their places.
	inBlocks13 = `t.ctid = any (array(select format('(%s,%s)', block, n)::tid
      from generate_series(($2::text::point)[0]::bigint, ($3::text::point)[0]::bigint - 1) block, generate_series(1, current_setting('block_size')::int / 28) n))`
)

// blockCondition is SQL that limits the rows named t to the blocks from TID $2 up to TID $3.
func (w *walk) blockCondition() string {
	if strings.HasPrefix(w.Conn.PgConn().ParameterStatus("server_version"), "13") {
		return inBlocks13
	}
	return inBlocks
}

func firstTID(block int64) string { return fmt.Sprintf("(%d,0)", block) }

// seenSQL begins a statement with the rows of some blocks and their fates.
func (w *walk) seenSQL(fate string) string {
	return `with seen as materialized (
  select t.ctid as place, coalesce(` + w.table.Written + `, now()) as written, ` + pg.RowAge("xmin") + ` as age, ` + fate + ` as fate
    from ` + w.table.rows(w.blockCondition()+" and "+cmp.Or(w.table.aggregate, "true")) + `)`
}

// countSQL ends that statement with one row for each fate.
var countSQL = ` select fate, '', count(*), min(written)::timestamptz, max(written)::timestamptz, '{}'::boolean[], ` +
	xidAtAge("max(age)") + `, ` + xidAtAge("min(age)") + ` from seen group by fate`

// scan runs a statement that ends with countSQL. Its rows without a fate are deleted ones, and go to the ledger.
func (w *walk) scan(ctx context.Context, tx pgx.Tx, sql string, block, blocks int64) (seen contents, gone Count, err error) {
	rows, _ := tx.Query(ctx, sql, w.at.cutoff, firstTID(block), firstTID(block+blocks)) // ForEachRow returns the error
	var fate, id string
	var c Count
	var unpublished []bool
	var minXID, maxXID int64
	_, err = pgx.ForEachRow(rows, []any{&fate, &id, &c.Rows, &c.Oldest, &c.Newest, &unpublished, &minXID, &maxXID}, func() error {
		if fate == "" {
			gone.plus(c)
			w.ledger.add([]byte(id), c.Oldest, unpublished)
		} else {
			seen.add(Kept(fate), c, minXID, maxXID)
		}
		return nil
	})
	return seen, gone, err
}

// piece deletes rows of some blocks. Unless there are more to delete, it adds the remaining rows to left.
func (w *walk) piece(ctx context.Context, block, blocks int64, left *contents) (more bool, err error) {
	t := &w.table
	sql := w.seenSQL(w.rule.fate(t))
	if !w.Plan {
		sql += `, gone as (
  delete from ` + t.rows(`t.ctid = any (array(select place from seen where fate = '`+deletable+`' limit `+fmt.Sprint(w.step.rows)+`))`) + `
  returning ` + t.id() + ` as id, coalesce(` + t.Written + `, now()) as written, ` + w.rule.unpublished() + ` as unpublished)
select '' as fate, id, 1::bigint, written, written, unpublished, 0, 0 from gone union all`
	}
	var seen contents
	var gone Count
	w.ledger.begin()
	do := func(tx pgx.Tx) (err error) {
		if seen, gone, err = w.scan(ctx, tx, sql+countSQL, block, blocks); err != nil {
			return err
		}
		return w.ledger.save(ctx, tx)
	}
	if !w.Plan {
		// To its end: the server counts deletions also where they are taken back, and a gap
		// would stay open because of them.
		ctx = context.WithoutCancel(ctx)
	}
	if err := t.work(!w.Plan).Do(ctx, w.Conn, do); err != nil {
		return false, err
	}
	w.ledger.committed()
	w.result.Deleted.plus(gone)
	undeleted := seen.expired[deletable].Rows > gone.Rows
	if !w.Plan && undeleted {
		if gone.Rows > 0 {
			return true, nil
		}
		if err := w.undeletable(ctx); err != nil {
			return false, err
		}
	}
	for fate, rows := range seen.all {
		if fate != deletable || undeleted {
			left.add(fate, rows, seen.minXID, seen.maxXID)
		}
	}
	return false, nil
}

func (w *walk) keep(why Kept, c Count) {
	if w.result.Kept[why] == nil {
		w.result.Kept[why] = &Count{}
	}
	w.result.Kept[why].plus(c)
}
