package scan

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// Sequence numbers a table's rows. The numbers show the order only while it has no cache and does not go back.
type Sequence struct {
	oid      int64  // zero if there is none
	name     string // quoted
	readable bool   // the role may read its last value
	highest  int64  // the highest number that a row may have had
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

// FindSequence returns the sequence of a column. If column is empty, a sequence with a cache is an error.
func FindSequence(ctx context.Context, conn *pgx.Conn, def *catalog.Definition, column string) (Sequence, error) {
	q := Sequence{highest: math.MaxInt64}
	switch err := conn.QueryRow(ctx, sequenceSQL, int64(def.OID), column).Scan(&q.oid, &q.name, &q.readable); {
	case errors.Is(err, pgx.ErrNoRows):
	case err != nil:
		return q, pg.Describe(err)
	case column == "":
		return q, &problem.Error{
			Kind: catalog.ErrTable,
			Text: fmt.Sprintf("table %s cannot be polled: its sequence %s has a cache, so its values do not reflect the order of events", def.Table, q.name),
			Fix:  problem.Plain("alter sequence " + q.name + " cache 1; events that were written with the cache are published by their numbers, and can be out of order"),
		}
	}
	return q, nil
}

// LastValue returns the last number that the sequence gave, or otherwise if it has given none or cannot be read.
func (q *Sequence) LastValue(ctx context.Context, conn *pgx.Conn, otherwise int64) (last int64, err error) {
	if !q.readable {
		return otherwise, nil
	}
	err = pg.InquireRow(ctx, conn, `select coalesce(pg_sequence_last_value($1::bigint::oid), $2::bigint)`, q.oid, otherwise).Scan(&last)
	return last, describe(err)
}

// LastDrawn is LastValue, but returns zero if the sequence has given no number since it was created or restarted.
func (q *Sequence) LastDrawn(ctx context.Context, conn *pgx.Conn, unreadable int64) (last int64, err error) {
	if !q.readable {
		return unreadable, nil
	}
	return q.LastValue(ctx, conn, 0)
}

// Prepared stands for a prepared transaction in a result of Writers, because it has lost its virtual id.
const Prepared = "prepared"

// writersSQL relies on the lock that nextval keeps until the end of its transaction.
const writersSQL = `
select array(select case when pid is null then '` + Prepared + `' else virtualtransaction end from pg_locks
              where relation = $1::bigint::oid and pid is distinct from pg_backend_pid()
                and database = (select oid from pg_database where datname = current_database()))`

// Writers identifies the open transactions that may have drawn a number.
func (q *Sequence) Writers(ctx context.Context, conn *pgx.Conn) (writers []string, err error) {
	err = conn.QueryRow(ctx, writersSQL, q.oid).Scan(&writers)
	return writers, describe(err)
}

// Pending is a reader's SQL for the rows that a cursor has not passed.
type Pending struct {
	From        string // a FROM item w with the unpublished rows of the cursor's share
	Unpublished string // the same rows, as a condition
	Movable     string // the condition for the rows of any share that may still get another number
	Unread      string // the condition for those of them that no cursor covers
	Writer      string // the column with the id of the row's transaction
	Younger     string // the format of the condition that this transaction is younger than %d
}

const (
	// lastValueSQL locks the sequence. A transaction that also locked the table could deadlock with a migration.
	lastValueSQL  = `select coalesce(pg_sequence_last_value('{sequence}'), 0)`
	aboveLastSQL  = `select {number}, {writer} from {table} where {number} > {last} and {unread} order by 1 desc limit 1`
	overtakingSQL = `select {number} from {table} where {number} <= {last} and {overtakes} order by 1 limit 1`
	advanceSQL    = `setval({name}, max({number})) from {table}`
	renumberSQL   = `do $$ declare walpost_row bigint; walpost_last bigint; begin lock table {table}; ` +
		`walpost_last := pg_sequence_last_value({name}); perform ` + advanceSQL + `; ` +
		`for walpost_row in select {number} from {table} where {number} <= walpost_last and {overtakes} order by 1 ` +
		`loop update {table} set {number} = default where {number} = walpost_row; end loop; end $$`
)

// CheckOrder returns an error if the sequence went back, so that new rows would overtake older ones that wait.
func (t *Table) CheckOrder(ctx context.Context, conn *pgx.Conn, pending Pending) error {
	q := &t.Sequence
	if !q.readable {
		return nil
	}
	var last, writer, overtaking int64
	args := Args{"sequence": q.oid, "name": pg.QuoteLiteral(q.name), "writer": pending.Writer, "unread": pending.Unread}
	query := func(sql string, into ...*int64) (found bool, err error) {
		return queryIntegers(ctx, conn, t.SQL(sql, args, Args{"last": last}), into...)
	}
	if _, err := query(lastValueSQL, &last); err != nil || last >= q.highest {
		return err
	}
	q.highest = last
	if found, err := query(aboveLastSQL, &q.highest, &writer); err != nil || !found {
		return err
	}
	if _, err := query(lastValueSQL, &last); err != nil || last >= q.highest { // it may have advanced meanwhile
		return err
	}
	args["overtakes"] = pending.Movable + " and " + fmt.Sprintf(pending.Younger, writer)
	if found, err := query(overtakingSQL, &overtaking); err != nil || !found {
		return err
	}
	return &problem.Error{
		Kind: catalog.ErrTable,
		Text: fmt.Sprintf("sequence %s went back: the row of %s with the number %d is newer than that with %d, and would be published before it",
			q.name, t.Table, overtaking, q.highest),
		Fix: problem.Do("give the new rows higher numbers: %s; disable the trigger walpost_append_only for that time, if the table has it",
			t.SQL(renumberSQL, args)).Or("Or, to publish the rows out of order: select %s", t.SQL(advanceSQL, args)),
	}
}

// WatchOrder checks the first rows of a search before they are stored in the cursor. It reads the sequence only if
// a number is lower than an earlier one, which usually means that its transaction committed late.
func (s *Scanner) WatchOrder(ctx context.Context, pending Pending) (err error) {
	q := &s.table.Sequence
	if q.readable && s.Rows[0].Number <= q.highest {
		err = s.cursor.Locked(func() error { // the scanner's own connection may have more rows
			ctx, cancel := context.WithTimeout(ctx, s.cursor.Lease/2)
			defer cancel()
			return s.table.CheckOrder(ctx, s.cursor.Conn, pending)
		})
	}
	q.highest = max(q.highest, s.Rows[len(s.Rows)-1].Number)
	return err
}

// checkKey refuses a key that has no place in the order.
func (t *Table) checkKey(key, previous int64) error {
	switch key {
	case math.MinInt64, math.MaxInt64:
		return &problem.Error{
			Kind: catalog.ErrTable,
			Text: fmt.Sprintf("a row of %s has the number %d, which its sequence cannot have generated: the relay is stalled at this row", t.Table, key),
			Fix:  problem.Plain("delete this row and insert it again without a number, so that the sequence assigns one"),
		}
	case previous:
		return &problem.Error{
			Kind: catalog.ErrTable, Text: fmt.Sprintf("two rows of %s have the sequence number %d: cannot determine their order", t.Table, key),
			Fix: problem.Plain("delete one of the two rows and insert it again without a number, so that the sequence assigns one"),
		}
	}
	return nil
}

// queryIntegers reads the first row of a query, in one transaction and one round trip.
func queryIntegers(ctx context.Context, conn *pgx.Conn, sql string, into ...*int64) (found bool, err error) {
	results, err := conn.PgConn().Exec(ctx, pg.ReadCommitted+"; "+noTimeoutsSQL+"; "+sql).ReadAll()
	switch {
	case err != nil:
		return false, pg.Describe(err)
	case len(results) == 0:
		return false, pg.WrongAnswer()
	case len(results[len(results)-1].Rows) == 0:
		return false, nil
	}
	return true, parseIntegers(results[len(results)-1].Rows[0], into...)
}
