package poll

import (
	"fmt"
	"math"
	"slices"

	"github.com/walpost/walpost/internal/pg"
)

// A search for unmarked rows starts at the lowest number, so it passes the rows of other shares, and the index entries of all rows
// that were marked since the last vacuum. It cannot start after the previous page: a transaction that has committed since may have
// rows on both sides. So after a full page, one search lists the rows of many pages. The list comes from one snapshot, and therefore
// has the predecessors of each of its rows (O4).

// mostListed is how many rows the lists of all shares have together. They take 4 MiB.
const mostListed = 1 << 18

// backlog is a list of unmarked rows, in the order of their numbers.
type backlog struct {
	rows       []taken // not known to be handed over
	batch      []taken // the first of rows, which the current page reads; empty: the page is not from the list
	incomplete bool    // more rows may have been waiting than were read from the list
}

// outdatedBy reports whether a page has a row that was committed or changed after the list was made. Its predecessors may be missing.
func (b *backlog) outdatedBy(page []row) bool {
	return len(b.batch) > 0 && slices.ContainsFunc(page, func(r row) bool {
		read := taken{r.id, r.digest}
		i, _ := slices.BinarySearchFunc(b.batch, read, byNumber)
		return !slices.Contains(b.batch[i:], read) // partitions can repeat a number
	})
}

// listBacklog lists the next unmarked rows that the cursor does not name.
func (s *Stream) listBacklog() error {
	o := s.outbox
	most := mostListed / o.shares
	sql := fmt.Sprintf("select w.%[1]s::bigint, %[2]s from %[3]s order by w.%[1]s limit %[4]d",
		pg.QuoteIdent(o.number), o.digest(), o.fresh(s.cursor.name, o.waits()), most)
	var rows []taken
	if err := s.queryPairs(sql, func(number, digest int64) { rows = append(rows, taken{number, digest}) }); err != nil {
		return err
	}
	s.backlog = backlog{rows: rows, incomplete: len(rows) == most}
	s.looks.done(s.page.now)
	return nil
}

// readBacklog starts the next page of listed rows. After a page that was cut short, it reads the rest of the same batch.
func (s *Stream) readBacklog() error {
	b := &s.backlog
	if !s.page.full() {
		b.rows = b.rows[len(b.batch):]
	}
	b.batch = b.rows[:min(len(b.rows), fewRows)]
	if len(b.batch) == 0 {
		return nil
	}
	condition := s.outbox.unmarkedAround(b.batch) + s.outbox.ours
	err := s.ask(func(values string, most int) (string, error) {
		return s.outbox.unmarked(s.cursor.name, condition, s.next, values, most), nil
	}, math.MinInt64, len(b.batch)+1)
	if err != nil || len(s.page.list) == 0 {
		return err
	}
	if err := s.watchOrder(); err != nil {
		return err
	}
	return s.saveRead()
}

// dropBacklog discards the list and the current page, so that the next query starts at the lowest number.
func (s *Stream) dropBacklog() {
	if s.page.open() {
		s.page.skipRest()
	}
	s.page.list = nil
	s.page.limit = 0
	s.backlog = backlog{incomplete: true}
}
