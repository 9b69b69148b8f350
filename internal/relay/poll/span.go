package poll

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/walpost/walpost/internal/pg"
)

// A window is defined by transactions but published by number, and no index has both. So one pass over the index on tx finds the
// ranges of numbers that the window occupies, and its pages come from the index on the numbers.

// span is a range of numbers that begins and ends with a row of a window. Rows of other windows may lie within it.
type span struct{ first, last int64 }

// spanBits limits a span to 65,536 numbers. No page reads more rows, however late a transaction has committed.
const spanBits = 16

// findSpans returns, in order, the spans of the window between two snapshots, from a number on.
func (s *Stream) findSpans(done, end snapshot, from int64) (spans []span, err error) {
	xmax, _, err := end.parts()
	if err != nil {
		return nil, err
	}
	rows, err := s.outbox.committedAfter(done, " and tx < '"+xmax+"' and "+end.visibleSQL())
	if err != nil {
		return nil, err
	}
	sql := fmt.Sprintf("select min(%[1]s), max(%[1]s) from %[2]s where %[1]s >= %[3]d group by %[1]s >> %[4]d",
		pg.QuoteIdent(s.outbox.number)+"::bigint", rows, s.outbox.scanStart(from), spanBits)
	err = s.queryPairs(sql, func(first, last int64) { spans = append(spans, span{first, last}) })
	slices.SortFunc(spans, func(a, b span) int { return cmp.Compare(a.first, b.first) })
	return spans, err
}

// scanStart returns the number at which a scan for the rows from next on starts. Without a unique index it repeats the
// previous number, so that a second row with that number is noticed.
func (o *outbox) scanStart(next int64) int64 {
	if o.unique {
		return next
	}
	return next - 1
}

// queueWindow adds a window to those that the session starts with, and returns the position after its last row.
func (s *Stream) queueWindow(done snapshot, w window) (end int64, err error) {
	if w.spans, err = s.findSpans(done, w.end.snapshot, w.number); err != nil {
		return 0, err
	}
	s.resumed = append(s.resumed, w)
	if n := len(w.spans); n > 0 && w.spans[n-1].last >= w.number {
		return s.after(w.position, w.number, w.spans[n-1].last)
	}
	return w.position, nil
}

// readSpan starts the next page of the current span.
func (s *Stream) readSpan() error {
	o := s.outbox
	rows := fmt.Sprintf("%s w where %s between %d and %d and %s and not %s",
		pg.QuoteQualified(o.table.Schema, o.table.Name), pg.QuoteIdent(o.number), max(o.scanStart(s.number), s.span.first), s.span.last,
		s.end.snapshot.visibleSQL(), s.beginning.snapshot.visibleSQL())
	return s.ask(func(values string, most int) (string, error) {
		return o.pageSQL("null", rows, values, most), nil
	}, s.number, s.page.more())
}
