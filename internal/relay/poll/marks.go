package poll

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// A table that may not get the column tx can have a column such as published_at in its place. Rows without that
// mark are new, and come in the order of their numbers. Before they are handed over, their numbers and digests are written
// to the cursor: so each has the same position after a crash, whatever was committed since. What is
// published gets its mark in the transaction that takes it off the cursor. Where a row gets none, the cursor keeps it, with those after it.

// mostMarked is how many rows may be handed over and not published.
const mostMarked = 10_000

// markedAtOnce is how many rows a statement marks: it has to end before the lease does.
const markedAtOnce = 500

// marking are the rows that a cursor names.
type marking struct {
	column    string // with the mark; empty: windows tell what is new
	rows      []taken
	published []taken   // published rows that have no mark yet
	since     time.Time // when the first of the rows that another session has left was found, or became the first

	most    int       // rows of the next statement; zero: markedAtOnce
	failing time.Time // since when a published row has no mark; zero: all have one
	behind  bool      // marks work again, and there may be more rows without one than a statement marks
	retry   time.Time // no row is marked before
	problem *pg.Error // why, once the operator has to know
}

// looks tell since when a row with a mark waits that does not say when it was written.
type looks struct {
	last  time.Time // by the server's clock
	since time.Time // the newest look before the last that has found all there was. Until one has, this is the first look
	all   bool      // one has: the rows of the last look were committed after since
}

// next is called before each look. left says that there may be rows that the last one has not found.
func (l *looks) next(left bool) {
	if !left && !l.last.IsZero() {
		l.since, l.all = l.last, true
	}
}

// done is called after each look.
func (l *looks) done(at time.Time) {
	if l.last = at; l.since.IsZero() {
		l.since = at
	}
}

// settle takes out what is published: everything below confirmed, as far as one statement marks it.
func (m *marking) settle(position, confirmed int64) int64 {
	if time.Now().Before(m.retry) {
		return position
	}
	n := min(max(confirmed-position, 0), int64(len(m.rows)), int64(m.atOnce()-len(m.published)))
	m.published, m.rows = append(m.published, m.rows[:n]...), m.rows[n:]
	return position + n
}

func (m *marking) atOnce() int { return cmp.Or(m.most, markedAtOnce) }

// full says that more may be published than the next statement marks.
func (m *marking) full() bool { return len(m.published) == m.atOnce() }

// due says that rows got no mark, and that it is time to try again, or to go on.
func (m *marking) due() bool { return (m.behind || !m.failing.IsZero()) && len(m.published) > 0 }

// lockedLong is how long other transactions may keep a row locked before the operator has to know.
const lockedLong = 10 * time.Second

// marked takes back published rows without a mark. The first n have one. failed says that the statement did not work.
func (c *cursor) marked(n int, why *pg.Error, failed bool) {
	m := &c.marking
	if why == nil {
		m.behind = m.due() && m.full()
		m.most, m.failing, m.retry, m.problem = min(2*m.atOnce(), markedAtOnce), time.Time{}, time.Time{}, nil
		return
	}
	left := m.published[n:]
	m.rows, m.published, c.position = slices.Concat(left, m.rows), m.published[:n], c.position-int64(len(left))
	now := time.Now()
	if m.failing.IsZero() || n > 0 {
		m.failing = now
	}
	if failed { // it may have too many rows, or one that cannot be marked
		m.most = max(len(left)/4, 1)
	}
	failing := now.Sub(m.failing)
	m.retry = now.Add(rand.N(min(failing/2+100*time.Millisecond, lockedLong))) // full jitter: shares do not try at the same moment
	if m.problem != nil || failed && !pg.IsPassing(why) || failing > lockedLong || len(m.rows) >= mostMarked {
		m.problem = why
	}
}

// arrayOf is a constant of SQL with a number of each row.
func arrayOf(rows []taken, of func(taken) int64) string {
	b := []byte("'{")
	for i, r := range rows {
		if i > 0 {
			b = append(b, ',')
		}
		b = strconv.AppendInt(b, of(r), 10)
	}
	return string(append(b, "}'"...))
}

// markSQL marks rows that no other transaction has locked, and says which have no mark then: by their digest, or null
// where a trigger has changed that, too, and whether they were updated all the same. The table's triggers, checks and indexes can call functions
// that need the search_path of the role. So all else here has its schema.
func (c *cursor) markSQL() string {
	o, column := c.outbox, pg.QuoteIdent(c.marking.column)
	table := pg.QuoteQualified(o.table.Schema, o.table.Name)
	same := o.digest() + " operator(pg_catalog.=) any (" + digestsOf(c.marking.published) + ")"
	unmarked := " where " + o.unmarkedAround(c.marking.published) + " and "
	without := " from " + table + " w" + unmarked
	// An array is computed once. A plain subquery becomes a join, which may lock all rows again for each row.
	locked := "array(select " + o.digest() + without + same + " for no key update skip locked)"
	return "set local statement_timeout = " + strconv.FormatInt(c.lease.Milliseconds()/4, 10) + "; set local search_path to default; " +
		"update " + table + " w set " + column + " = pg_catalog.now()" + unmarked + o.digest() + " operator(pg_catalog.=) any (" + locked + "); " +
		"set constraints all immediate; set local search_path = pg_catalog, pg_temp; " +
		"select case when " + same + " then " + o.digest() + " end, w.xmin = pg_current_xact_id()::xid" + without + "(" + same + " or w.xmin = pg_current_xact_id()::xid)"
}

// mark marks what is published, in the transaction that is open. Where that fails, the transaction is over.
func (c *cursor) mark(ctx context.Context) {
	published := c.marking.published
	n, what := len(published), "another transaction keeps it locked, or a trigger clears the mark"
	undone := false // by a trigger: to wait does not help, as it does with a lock
	results, err := c.conn.PgConn().Exec(ctx, c.markSQL()).ReadAll()
	if err == nil && (len(results) == 0 || pg.Columns(2, results[len(results)-1].Rows...) != nil) {
		err = pg.WrongAnswer()
	}
	if err != nil {
		n, what = 0, pg.Describe(err).Error()
	} else {
		for _, row := range results[len(results)-1].Rows {
			if string(row[1]) == "t" {
				undone, what = true, "a trigger clears the mark"
			}
			if row[0] == nil { // it would look like a new row, and be published again and again
				_, _ = c.conn.Exec(ctx, "rollback")
				n = 0
				break
			}
			digest, _ := strconv.ParseInt(string(row[0]), 10, 64)
			n = min(n, max(0, slices.IndexFunc(published, func(r taken) bool { return r.digest == digest })))
		}
	}
	if n == len(published) {
		c.marked(n, nil, false)
		return
	}
	name, column := pg.QuoteQualified(c.outbox.table.Schema, c.outbox.table.Name), pg.QuoteIdent(c.marking.column)
	first := fmt.Sprintf("%s = %d", pg.QuoteIdent(c.outbox.number), published[n].number)
	c.marked(n, &pg.Error{
		Text: fmt.Sprintf("cannot mark published rows of %s, starting at the row with %s: %s", name, first, what), Err: err,
		HintText: fmt.Sprintf("check why this statement fails for the relay's role: update %s set %s = now() where %s; new rows are published until %d are unmarked", name, column, first, mostMarked),
	}, err != nil || undone)
}

// The columns are those of outbox.pageSQL: no snapshot, the position in place of the number, and number and digest in place of the
// transaction.

// unmarked is the query for the new rows that meet a condition, which get positions from next on.
func (o *outbox) unmarked(source, condition string, next int64, values string, most int) string {
	number := pg.QuoteIdent(o.number)
	return "select null, " + strconv.FormatInt(next-1, 10) + " + row_number() over (order by w." + number + "), w." + number + "::text || ' ' || w." + digestColumn + "::text, " + o.startedSQL() +
		", v.* from (select *, " + o.digest() + " as " + digestColumn + " from " + o.fresh(source, condition) +
		" order by " + number + " limit " + strconv.Itoa(most) + ") w" + values + " order by w." + number
}

// handedOver is the query for rows that the cursor names. The first one has the position next.
func (o *outbox) handedOver(next int64, rows []taken, values string, most int) string {
	return "select null, " + strconv.FormatInt(next-1, 10) + " + walpost_place, walpost_number::text || ' ' || walpost_wanted::text, " + o.startedSQL() + ", v.* from " + o.named(rows) +
		" and " + o.digest() + " = walpost_wanted" + values + " order by walpost_place limit " + strconv.Itoa(most)
}

// countMarked finds the end of what is there now: see present.
func (s *Stream) countMarked(ctx context.Context) error {
	rows, err := s.count(ctx, "select count(*) from "+s.outbox.fresh(s.cursor.name, s.outbox.waits()))
	if err != nil {
		return pg.Describe(err)
	}
	s.walEnd += pglogrepl.LSN(rows)
	return s.forgetChanged(ctx)
}

// nextMarked asks for rows that are to be handed over: first those that another session has begun with.
func (s *Stream) nextMarked() (found bool, err error) {
	if s.page.unread && s.named { // rows of another session
		s.page.unread = false
		s.writing.Lock()
		c := &s.cursor
		s.again = c.marking.rows[min(max(s.next-c.position, 0), int64(len(c.marking.rows))):]
		s.writing.Unlock()
	}
	if again := s.again; len(again) > 0 {
		s.again, s.named = nil, true
		return true, s.ask(func(values string, most int) (string, error) {
			return s.outbox.handedOver(s.next, again, values, most), nil
		}, math.MinInt64, len(again)+1)
	}
	left, end, err := s.handed()
	if err != nil {
		return false, err
	}
	if left >= mostMarked {
		return s.settled(), nil
	}
	s.next = max(s.next, end) // rows that were deleted since have a position, too
	s.named = false
	switch {
	case len(s.backlog.rows) > 0:
		return true, s.readBacklog()
	case s.page.full():
		return true, s.listBacklog()
	case !s.wait():
		return true, nil
	}
	s.looks.next(s.backlog.incomplete)
	s.backlog = backlog{}
	if s.looks.all {
		s.undated.CompareAndSwap(math.MaxInt64, s.next)
	}
	err = s.askNew(fewRows, func(values string, most int) (string, error) {
		return s.outbox.unmarked(s.cursor.name, s.outbox.waits(), s.next, values, most), nil
	})
	if err != nil {
		return false, err
	}
	s.looks.done(s.page.now)
	if len(s.page.list) == 0 {
		s.pause = min(max(2*s.pause, shortest), longest)
		if left == 0 && s.next < int64(s.walEnd) { // rows were deleted since the start
			s.passed()
			s.writing.Lock()
			s.cursor.position = s.next
			s.writing.Unlock()
		}
		return false, nil
	}
	if err := s.watchOrder(); err != nil {
		return false, err
	}
	s.pause = shortest
	return true, s.saveRead()
}

// saveRead writes the rows that were read to the cursor, unless it has them.
func (s *Stream) saveRead() error {
	if s.named {
		return nil
	}
	if s.backlog.outdatedBy(s.page.list) {
		s.dropBacklog()
		return nil
	}
	s.writing.Lock()
	defer s.writing.Unlock()
	if s.closed {
		return slot.ErrClosed
	}
	c := &s.cursor
	for i := range s.page.list {
		c.marking.rows = append(c.marking.rows, taken{s.page.list[i].id, s.page.list[i].digest})
	}
	c.settle(s.below())
	return s.write(s.ctx, false)
}

// handed is how many rows are handed over and not published, and the position after them. Published rows count until they
// get their marks: where there are too many, they get them now.
func (s *Stream) handed() (rows int, end int64, err error) {
	s.writing.Lock()
	defer s.writing.Unlock()
	if s.closed {
		return 0, 0, slot.ErrClosed
	}
	c := &s.cursor
	c.settle(s.below())
	if len(c.marking.rows) >= mostMarked || c.marking.due() {
		err = s.markMost(s.ctx)
	}
	rows, end = len(c.marking.rows), c.position+int64(len(c.marking.rows))
	if why := c.marking.problem; err == nil && why != nil && rows >= mostMarked && s.below() >= end {
		err = why // a session that goes on would tell that nothing waits
	}
	return rows, end, err
}

// CheckMarks refuses a second cursor for the same marks: a row that one relay has published, and marked, is none for the other. used
// says that only those cursors count from which a relay has polled. Shares of one cursor have different rows, if their number is the same.
func CheckMarks(ctx context.Context, conn *pgx.Conn, name string, table slot.Table, column string, used bool) error {
	if column == "" {
		return nil
	}
	others, err := checkpoint.PollersOf(ctx, conn, table.String())
	if err != nil {
		return err
	}
	cursor, _, of := checkpoint.ShareOf(name)
	for _, other := range others {
		switch same, _, was := checkpoint.ShareOf(other.Source); {
		case same == cursor && was == of, other.MarkColumn != column, used && !other.Used:
		case same == cursor:
			return otherNumber(name, other.Source)
		default:
			return &slot.Error{
				Kind: slot.ErrUnfit, Text: fmt.Sprintf("cursor %q already uses mark column %s of table %s: with a second cursor, each relay would publish only some of the rows", other.Source, column, table),
				HintText: "to replace the other relay, reuse its cursor and quarantine: " + checkpoint.RelayFlags(other.Source) +
					"; for a second relay that publishes all rows, add another mark column and set --mark-column to it",
			}
		}
	}
	return checkFinished(ctx, conn, name)
}

// A row needs a time that stays: how long events wait is told by it. Where no default says when a row was written, this is the
// application's.
const writtenSQL = `
select coalesce((select attname::text from pg_attribute where attrelid = $1::bigint::oid and attname in ('created_at', 'occurred_at')
  and atttypid = 'timestamptz'::regtype and not attisdropped order by attnotnull desc, attname limit 1), '')`

// defaultSQL is a condition: the column a has a default, and that is not null.
const defaultSQL = `(a.atthasdef and exists (select from pg_attrdef d where d.adrelid = a.attrelid and d.adnum = a.attnum and pg_get_expr(d.adbin, d.adrelid) not like 'NULL::%'))`

// markedAtBirth says that new rows get their mark from a default. No look finds such a row.
func markedAtBirth(table slot.Table, column string) error {
	name, mark := pg.QuoteQualified(table.Schema, table.Name), pg.QuoteIdent(column)
	return &slot.Error{
		Kind: slot.ErrTable, Text: fmt.Sprintf("table %s cannot be polled: its column %s has a default, so new rows are marked on insert and never published", table, column),
		Fix: problem.Do("drop the default and clear the marks that it set, in one transaction: begin; "+
			"alter table %s alter %s drop default, alter %s drop not null; update %s set %s = null where %s >= 'TIME'; commit",
			name, mark, mark, name, mark, mark).
			Warn("TIME is any time before the default was added; an earlier time only causes duplicates"),
	}
}

const markColumnSQL = `
select coalesce((select format_type(atttypid, -1) || case when attnotnull then ' not null' else '' end
  from pg_attribute where attrelid = $1::bigint::oid and attname = $2 and attnum > 0 and not attisdropped), ''),
       exists (select from pg_attribute a where attrelid = $1::bigint::oid and attname = $2 and ` + defaultSQL + `)`

// Marked says why a table cannot have its mark in a column; empty: it can. A default of the column is an error, which has a hint of its own.
func Marked(ctx context.Context, conn *pgx.Conn, def *slot.Definition, o *Outbox, column string) (problem string, err error) {
	if !o.Unique && !o.Partitioned { // no index can span partitions: the digests tell rows with one number apart
		return "", notUniqueError(def.Table, o.Number)
	}
	var kind string
	var filled bool
	if err := conn.QueryRow(ctx, markColumnSQL, int64(def.OID), column).Scan(&kind, &filled); err != nil {
		return "", pg.Describe(err)
	}
	if filled && strings.HasPrefix(kind, "timestamp") {
		return "", markedAtBirth(def.Table, column)
	}
	if kind == "" {
		return "", &slot.Error{
			Kind: slot.ErrTable, Text: fmt.Sprintf("table %s cannot be polled: its mark column %s does not exist", def.Table, column),
			HintText: fmt.Sprintf("if the column was renamed: alter table %s rename NEW_NAME to %s; otherwise set --mark-column to a nullable timestamptz column",
				pg.QuoteQualified(def.Table.Schema, def.Table.Name), pg.QuoteIdent(column)),
		}
	}
	if !strings.HasPrefix(kind, "timestamp") || strings.HasSuffix(kind, "not null") {
		return "it has no nullable column " + column + " of type timestamptz", nil
	}
	if o.Started == "" {
		if err := conn.QueryRow(ctx, writtenSQL, int64(def.OID)).Scan(&o.Started); err != nil {
			return "", pg.Describe(err)
		}
	}
	return "", nil
}
