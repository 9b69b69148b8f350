package poll

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// The numbers tell the order only while their sequence gives them one by one, and does not go back.

// sequence fills the column with the numbers.
type sequence struct {
	oid      int64  // zero: there is none
	name     string // as SQL has it
	readable bool   // the role may ask for its last number
}

// sequenceSQL finds the sequence of column $2. Without that name, it finds one that only its cache makes unfit.
const sequenceSQL = `
select q.seqrelid::bigint, (select format('%I.%I', nspname, relname) from pg_class c join pg_namespace n on n.oid = relnamespace where c.oid = q.seqrelid),
       has_sequence_privilege(q.seqrelid, 'select, usage')
  from pg_attribute a left join pg_attrdef d on d.adrelid = a.attrelid and d.adnum = a.attnum, pg_sequence q
 where a.attrelid = $1::bigint::oid and (a.attname = $2::text or $2::text = '' and q.seqcache > 1 and q.seqincrement = 1) and q.seqrelid in (
       select refobjid from pg_depend where classid = 'pg_attrdef'::regclass and objid = d.oid and refclassid = 'pg_class'::regclass union all
       select objid from pg_depend where classid = 'pg_class'::regclass and refclassid = 'pg_class'::regclass and refobjid = a.attrelid and refobjsubid = a.attnum and deptype = 'i')
 order by a.attnum limit 1`

// sequenceOf finds the sequence of a column. Where no column has numbers, one with a cache is an error.
func sequenceOf(ctx context.Context, conn *pgx.Conn, def *slot.Definition, column string) (q sequence, err error) {
	switch err := conn.QueryRow(ctx, sequenceSQL, int64(def.OID), column).Scan(&q.oid, &q.name, &q.readable); {
	case errors.Is(err, pgx.ErrNoRows):
	case err != nil:
		return q, pg.Describe(err)
	case column == "":
		return q, &slot.Error{
			Kind: slot.ErrTable, Text: fmt.Sprintf("table %s cannot be polled: its sequence %s has a cache, so its values do not reflect the order of events", def.Table, q.name),
			HintText: "alter sequence " + q.name + " cache 1; events that were written with the cache are published by their numbers, and can be out of order",
		}
	}
	return q, nil
}

// oneByOne ends a condition: the sequence is there, and gives its numbers one by one.
func (q sequence) oneByOne() string {
	if q.oid == 0 {
		return ""
	}
	return fmt.Sprintf(" and exists (select from pg_sequence where seqrelid = '%d' and seqcache = 1 and seqincrement = 1)", q.oid)
}

// last is the number that it has given last. That locks the sequence, so it is a transaction of its own: one that also had a lock
// on the table could end in a deadlock with a migration.
func (q sequence) last(ctx context.Context, conn *pgx.Conn) (int64, error) {
	found, err := numbers(ctx, conn, 1, fmt.Sprintf("select coalesce(pg_sequence_last_value('%d'), 0)", q.oid))
	if err == nil && found == nil {
		err = pg.WrongAnswer()
	}
	if err != nil {
		return 0, err
	}
	return found[0], nil
}

// numbers gives the row that a query finds, with so many numbers; nil: it finds none. It takes one round trip.
func numbers(ctx context.Context, conn *pgx.Conn, columns int, sql string) (list []int64, err error) {
	results, err := conn.PgConn().Exec(ctx, pg.ReadCommitted+"; "+patient+"; "+sql).ReadAll()
	if err != nil {
		return nil, pg.Describe(err)
	}
	if len(results) == 0 {
		return nil, pg.WrongAnswer()
	}
	rows := results[len(results)-1].Rows
	if err := pg.Columns(columns, rows...); err != nil || len(rows) == 0 {
		return nil, err
	}
	for _, value := range rows[0] {
		n, err := strconv.ParseInt(string(value), 10, 64)
		if err != nil {
			return nil, pg.WrongAnswer()
		}
		list = append(list, n)
	}
	return list, nil
}

// inOrder is an error where the sequence went back, and new rows would come before older ones that wait. It looks at rows that are
// not visible in read, or that have no mark, of all shares. known is the highest number that a row may have had, and so is the result.
func (o *outbox) inOrder(ctx context.Context, conn *pgx.Conn, read snapshot, known int64) (int64, error) {
	if !o.sequence.readable {
		return math.MinInt64, nil
	}
	last, err := o.sequence.last(ctx, conn)
	if err != nil || last >= known {
		return known, err
	}
	table, number := pg.QuoteQualified(o.table.Schema, o.table.Name), pg.QuoteIdent(o.number)
	waits, written, younger := "not "+read.visibleSQL(), "tx", "tx > '%d'"
	unread := waits
	if o.marks != "" {
		waits, written, younger = pg.QuoteIdent(o.marks)+" is null", "xmin", "age(xmin) < age('%d'::xid)"
		unread = waits + " and " + number + " not in (select unnest(marks) from walpost.poll_cursor where outbox = " + pg.QuoteLiteral(o.table.String()) + ")"
	}
	above, err := numbers(ctx, conn, 2, fmt.Sprintf("select %s, %s from %s where %[1]s > %[4]d and %[5]s order by 1 desc limit 1", number, written, table, last, unread))
	if err != nil || above == nil {
		return last, err
	}
	highest := above[0]
	if last, err = o.sequence.last(ctx, conn); err != nil || last >= highest { // it may have given that number meanwhile
		return highest, err
	}
	early := waits + " and " + fmt.Sprintf(younger, above[1])
	first, err := numbers(ctx, conn, 1, fmt.Sprintf("select %s from %s where %[1]s <= %[3]d and %[4]s order by 1 limit 1", number, table, last, early))
	if err != nil || first == nil {
		return highest, err
	}
	name := pg.QuoteLiteral(o.sequence.name)
	onward := "setval(" + name + ", max(" + number + ")) from " + table
	return highest, &slot.Error{
		Kind: slot.ErrTable,
		Text: fmt.Sprintf("sequence %s went back: the row of %s with the number %d is newer than that with %d, and would be published before it", o.sequence.name, o.table, first[0], highest),
		Fix: problem.Do("give the new rows higher numbers: do $$ declare walpost_row bigint; walpost_last bigint; begin lock table %s; "+
			"walpost_last := pg_sequence_last_value(%s); perform %s; for walpost_row in select %s from %s where %s <= walpost_last "+
			"and %s order by 1 loop update %s set %s = default where %s = walpost_row; end loop; end $$; "+
			"disable the trigger walpost_append_only for that time, if the table has it",
			table, name, onward, number, table, number, early, table, number, number).
			Or("Or, to publish the rows out of order: select %s", onward),
	}
}

// watchOrder is called with the first rows of a look, before they are written to the cursor. A number that is lower than one before
// is mostly that of a transaction that has committed late. Only then the sequence is asked.
func (s *Stream) watchOrder() (err error) {
	list := s.page.list
	first, last := list[0].number, list[len(list)-1].number
	if s.outbox.marks != "" {
		first, last = list[0].id, list[len(list)-1].id
	}
	if first <= s.highest {
		s.writing.Lock() // the other connection may have more rows
		defer s.writing.Unlock()
		if s.closed {
			return slot.ErrClosed
		}
		ctx, cancel := context.WithTimeout(s.ctx, s.opt.Lease/2)
		defer cancel()
		s.highest, err = s.outbox.inOrder(ctx, s.cursor.conn, s.end.snapshot, s.highest)
	}
	s.highest = max(s.highest, last)
	return err
}
