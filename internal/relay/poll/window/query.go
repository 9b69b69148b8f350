package window

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/poll/cursor"
	"github.com/walpost/walpost/internal/relay/poll/position"
	"github.com/walpost/walpost/internal/relay/poll/scan"
	"github.com/walpost/walpost/slot/catalog"
)

const (
	plannerSQL = pg.PreferIndexScans + "; set local enable_sort = off"
	intactSQL  = `select attnum from pg_attribute where attrelid = c.oid and attname = 'tx' and attnotnull`

	// laterSQL and runningOrLaterSQL find the rows that a snapshot does not show, in the index on tx.
	// The offset keeps the server from using the index on the numbers instead.
	laterSQL          = `select * from (select * from {table} where tx >= {xmax} {suffix}) n offset 0`
	runningOrLaterSQL = `select * from ((select * from {table} where tx = any ({running}) {suffix})
  union all (select * from {table} where tx >= {xmax} {suffix})) n offset 0`

	// firstPageSQL reads the first rows of a new window, which ends at the query's own snapshot.
	firstPageSQL = `select (select pg_current_snapshot()::text), w.{number}::bigint, w.{number}::bigint, w.tx, {written}, v.*
  from (select * from {new_rows} order by w.{number} limit {limit}) w {values}
 order by w.{number}`

	// spansSQL limits a span to 65,536 numbers. No page reads more rows, however late a transaction has committed.
	spansSQL = `select min({number}::bigint), max({number}::bigint) from {new_rows}
 where {number}::bigint >= {first} group by {number}::bigint >> 16`

	spanPageSQL = `select null, w.{number}::bigint, w.{number}::bigint, w.tx, {written}, v.*
  from (select * from {table} w
         where {number} between {first} and {last} and pg_visible_in_snapshot(tx, {end}) and not pg_visible_in_snapshot(tx, {after})
         order by w.{number} limit {limit}) w {values}
 order by w.{number}`
)

// committedAfter returns a FROM item w with the rows that a snapshot does not show. suffix ends each index scan.
func (r *Reader) committedAfter(snapshot cursor.Snapshot, suffix string) string {
	xmax, running := snapshot.Split()
	sql := laterSQL
	if running != "" {
		sql = runningOrLaterSQL
	}
	args := scan.Args{"xmax": pg.QuoteLiteral(xmax), "running": pg.QuoteLiteral("{" + running + "}"), "suffix": suffix}
	return "(" + r.table.SQL(sql, args) + ") w"
}

// Pending describes the rows of a cursor that has published up to done, and has windows up to newest.
func (r *Reader) Pending(done, newest cursor.Snapshot) scan.Pending {
	unread := fmt.Sprintf("not pg_visible_in_snapshot(tx, %s)", newest.SQL())
	return scan.Pending{
		From:        r.committedAfter(done, "order by tx"), // the oldest first, also across partitions
		Unpublished: fmt.Sprintf("tx >= pg_snapshot_xmin(%s) and not pg_visible_in_snapshot(tx, %[1]s)", done.SQL()),
		Movable:     unread, Unread: unread, Writer: "tx", Younger: "tx > '%d'",
	}
}

// span is a range of numbers that begins and ends with a row of a window. A window is defined by transactions but
// read by number, and no index has both. So the index on tx finds its spans, and that on the numbers its pages.
type span struct{ first, last int64 }

// findSpans lists the spans of a window's unread rows, in order.
func (r *Reader) findSpans(w *window) error {
	xmax, _ := w.End.Snapshot.Split()
	visible := fmt.Sprintf("and tx < %s and pg_visible_in_snapshot(tx, %s)", pg.QuoteLiteral(xmax), w.End.Snapshot.SQL())
	args := scan.Args{"new_rows": r.committedAfter(w.after.Snapshot, visible), "first": r.scanStart(w)}
	err := r.Scanner.Pairs(spansSQL, args, func(first, last int64) { w.spans = append(w.spans, span{first, last}) })
	slices.SortFunc(w.spans, func(a, b span) int { return cmp.Compare(a.first, b.first) })
	return err
}

// readSpan reads the next page of the current span.
func (r *Reader) readSpan(w *window) (scan.Page, error) {
	args := scan.Args{
		"first": max(r.scanStart(w), w.span.first), "last": w.span.last, "after": w.after.Snapshot.SQL(), "end": w.End.Snapshot.SQL(),
	}
	err := r.Scanner.Query(scan.Query{SQL: spanPageSQL, Args: args, Limit: r.Scanner.NextLimit(), From: new(w.nextNumber)})
	return r.page(), err
}

// scanStart returns the number at which a scan for a window's unread rows starts. Without a unique index it repeats
// the previous number, so that a second row with that number is noticed.
func (r *Reader) scanStart(w *window) int64 {
	if r.table.Unique {
		return w.nextNumber
	}
	return w.nextNumber - 1
}

// checkNumber refuses a row that would use up the positions, after which new rows would look published.
func (r *Reader) checkNumber(start position.Map, number int64) error {
	switch {
	case !start.Covers(number):
		return &problem.Error{
			Kind: catalog.ErrTable,
			Text: fmt.Sprintf("new rows of %s have the numbers %d and %d, too far apart to both come from its sequence: "+
				"the relay is stalled at these rows", r.table.Table, start.Key, number),
			Fix: problem.Plain("delete the row whose number is far from the sequence's last_value and insert it again without a number, so that the sequence assigns one"),
		}
	case start.Exhausted():
		return fmt.Errorf("the cursor is at position %d and has run out of positions for new rows", start.Position)
	}
	return nil
}

// checkTransactions refuses rows of firstPageSQL whose transactions lie beyond the query's own snapshot.
func (r *Reader) checkTransactions() error {
	if r.Scanner.Snapshot == "" {
		return nil
	}
	text, _ := r.Scanner.Snapshot.Split()
	xmax, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return pg.WrongAnswer()
	}
	if slices.ContainsFunc(r.Scanner.Rows, func(row scan.Row) bool { return row.Identity >= xmax }) {
		return AheadError(r.table.Table)
	}
	return nil
}

// AheadError returns the error for rows with the higher transaction ids of another server. They would look new in
// every snapshot, until one day they looked published.
func AheadError(table catalog.Table) error {
	change := "alter table " + pg.QuoteQualified(table.Schema, table.Name) + " alter tx type xid8 using " // no trigger refuses that
	return &problem.Error{
		Kind: catalog.ErrTable,
		Text: "table " + table.String() + " has rows with transaction ids that this server has not reached, as after a dump: cannot determine whether they were published",
		Fix: problem.Do("to publish them: %sleast(tx, pg_current_xact_id())", change).
			Else(`if they are already published, see "Rows without a valid transaction id" in docs/polling.md`),
	}
}
