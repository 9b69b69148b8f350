package poll

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// snapshot is a pg_snapshot as text: xmin:xmax:running,running…
type snapshot string

// visibleSQL is the condition that a row's transaction is visible in the snapshot. No index can serve it.
func (s snapshot) visibleSQL() string {
	return "pg_visible_in_snapshot(tx, " + pg.QuoteLiteral(string(s)) + ")"
}

// parts are the end of it, and the transactions that were running.
func (s snapshot) parts() (xmax, running string, err error) {
	list := strings.Split(string(s), ":")
	if len(list) != 3 {
		return "", "", fmt.Errorf("%q is not a valid pg_snapshot", string(s))
	}
	for _, number := range append(strings.FieldsFunc(list[2], func(r rune) bool { return r == ',' }), list[1]) {
		if _, err := strconv.ParseUint(number, 10, 64); err != nil {
			return "", "", fmt.Errorf("%q is not a valid pg_snapshot", string(s))
		}
	}
	return list[1], list[2], nil
}

// everything is older than any transaction that writes rows. Its end is the tx of rows that are older than that column.
const everything snapshot = "3:3:"

// outbox is the table, with the columns that matter here.
type outbox struct {
	table   slot.Table
	number  string // grows with every insert
	started string // has the start of the transaction; empty: none does
	tx      int16  // the place of the column tx; zero: the rows have marks
	unique  bool   // two rows cannot have one number
	marks   string // has the time when a row was published; empty: tx tells what is new
	id      string // has the id of the event, for the digest of a row with a mark; empty: none does
	ours    string // ends a condition: the row is of our share; empty: all are
	shares  int    // how many shares divide the rows
	writes  bool   // a look at the table may also write to the cursor

	sequence  sequence
	read      snapshot // the end of the newest window; only unpublished gives it
	payload   string   // has the payload; empty: not known
	payloadAt int16    // the place of that column

	wide    []string // columns whose values can be large
	printed []string // those of them whose text can have thousands of times the size that they have in the table, as numbers in JSON do
	most    int      // bytes of a row that is read as a whole; zero: any
}

// patient lets a transaction that reads take as long as the table and Kafka need, whatever the role's timeouts are.
const patient = pg.LocalSettings + ", set_config('statement_timeout', '0', true), set_config('idle_in_transaction_session_timeout', '0', true)"

// settings are what page.query wants first. Each statement behind them may take so long; zero: any time.
func (o *outbox) settings(within time.Duration) string {
	mode := pg.ReadCommitted
	if o.writes {
		mode = pg.Writing
	}
	// The table is locked before its form is read. Else the query could wait for a migration, and read what that has left.
	return mode + "; " + patient + " as " + settingsColumn + "; select set_config('statement_timeout', '" + strconv.FormatInt(within.Milliseconds(), 10) + "', true), pg_current_snapshot()::text, " + serverSQL + "," +
		" " + o.formSQL() + ", (extract(epoch from clock_timestamp()) * 1000000)::bigint as now where not exists (select from " + pg.QuoteQualified(o.table.Schema, o.table.Name) + " where false); " +
		o.plannerSQL()
}

// plannerSQL makes a transaction's plans independent of the table's statistics.
func (o *outbox) plannerSQL() string {
	if o.marks != "" { // an index that finds the unmarked rows in another order is still better than reading all rows
		return pg.PreferIndexScans
	}
	return pg.PreferIndexScans + "; set local enable_sort = off"
}

// settingsColumn is the last one of an answer that says nothing.
const settingsColumn = "walpost_settings"

// formSQL gives what formOf gives, as long as the table is the one that the session began with: it is logged, has had no
// other name, and has the same column tx, which cannot be null. A mark can be null, and has no default. The column with the payload is the same,
// and the sequence has no cache. Else the session ends, and the next one says why.
func (o *outbox) formSQL() string {
	tx := "0"
	if o.tx != 0 {
		tx = "(select attnum from pg_attribute where attrelid = c.oid and attname = 'tx' and attnotnull)"
	} else if o.marks != "" {
		tx = "(select 0 from pg_attribute a where attrelid = c.oid and attname = " + pg.QuoteLiteral(o.marks) + " and not attnotnull and not " + defaultSQL + ")"
	}
	same := o.sequence.oneByOne()
	if o.payloadAt != 0 {
		same += fmt.Sprintf(" and exists (select from pg_attribute where attrelid = c.oid and attnum = %d and attname = %s)", o.payloadAt, pg.QuoteLiteral(o.payload))
	}
	return "coalesce((select concat_ws(' ', c.oid, (select xmin from pg_type where oid = c.reltype), (select xmin from pg_namespace where oid = c.relnamespace), " + tx +
		") from pg_class c where c.relpersistence = 'p' and c.oid = to_regclass(" + pg.QuoteLiteral(pg.QuoteQualified(o.table.Schema, o.table.Name)) + ")" + same + "), '')"
}

func formOf(t *slot.PublishedTable) string {
	return fmt.Sprintf("%d %s %s %d", t.OID, t.Named, t.Schemas.Written, t.Tx)
}

// startedSQL gives the start of a row's transaction in microseconds, or null.
func (o *outbox) startedSQL() string {
	if o.started == "" {
		return "null"
	}
	column := "w." + pg.QuoteIdent(o.started)
	return "case when isfinite(" + column + ") then (extract(epoch from " + column + ") * 1000000)::bigint end"
}

// whole gives the columns of the rows w as v. All are null where a row is too large: that one is read in pieces.
func (o *outbox) whole() string {
	if o.most == 0 || len(o.wide) == 0 {
		return " cross join lateral (select w.*) v"
	}
	sum := func(columns []string, size string) string {
		list := []string{"0"}
		for _, column := range columns {
			list = append(list, fmt.Sprintf("coalesce("+size+", 0)::bigint", "w."+pg.QuoteIdent(column)))
		}
		return strings.Join(list, " + ")
	}
	// Text that is small in the table is not printed for that: compressed it has up to some hundred times its size.
	return fmt.Sprintf(" left join lateral (select w.*) v on case when %s <= %d then %s else %s end <= %d",
		sum(o.wide, "pg_column_size(%s)"), o.most/512, sum(o.printed, "octet_length(%s::text)"), sum(o.wide, "octet_length(%s::text)"), o.most)
}

// unprinted takes the place of whole where the server cannot print a row: all columns are null.
const unprinted = " left join lateral (select w.*) v on false"

// pageSQL selects the first rows w of from, in order and with the columns that page.read expects. taken is the expression
// for the snapshot, and values is the result of whole, or unprinted.
func (o *outbox) pageSQL(taken, from, values string, most int) string {
	number := "w." + pg.QuoteIdent(o.number)
	return "select " + taken + ", " + number + "::bigint, w.tx::text, " + o.startedSQL() + ", v.* from (select * from " + from +
		" order by " + number + " limit " + strconv.Itoa(most) + ") w" + values + " order by " + number
}

// firstPage is the query for the first rows of a new window, which ends at the query's own snapshot.
func (o *outbox) firstPage(done snapshot) question {
	return func(values string, most int) (string, error) {
		from, err := o.committedAfter(done, "")
		return o.pageSQL("(select pg_current_snapshot()::text)", from, values, most), err
	}
}

// committedAfter returns a FROM item w with the rows that are not visible in done. It scans the index on tx for the transactions
// that were running, and then for the later ones; suffix follows the condition of both scans.
func (o *outbox) committedAfter(done snapshot, suffix string) (string, error) {
	xmax, running, err := done.parts()
	if err != nil {
		return "", err
	}
	scan := func(condition string) string {
		return "(select * from " + pg.QuoteQualified(o.table.Schema, o.table.Name) + " where " + condition + suffix + ")"
	}
	found := scan("tx >= '" + xmax + "'")
	if running != "" {
		found = scan("tx = any ('{"+running+"}')") + " union all " + found
	}
	// The offset keeps the server from searching for these rows in the index on the numbers.
	return "(select * from (" + found + ") n offset 0) w", nil
}

// fromAhead says that rows came with the transaction ids of another server, where they were higher. A snapshot of this one
// would call them new again and again, and one day published.
func fromAhead(table slot.Table) error {
	change := "alter table " + pg.QuoteQualified(table.Schema, table.Name) + " alter tx type xid8 using " // no trigger refuses that
	return &slot.Error{
		Kind: slot.ErrTable,
		Text: "table " + table.String() + " has rows with transaction ids that this server has not reached, as after a dump: cannot determine whether they were published",
		Fix: problem.Do("to publish them: %sleast(tx, pg_current_xact_id())", change).
			Else(`if they are already published, see "Rows without a valid transaction id" in docs/polling.md`),
	}
}

// Ahead is an error where a table has rows that did not get their transaction ids here.
func Ahead(ctx context.Context, conn *pgx.Conn, table slot.Table) error {
	var there bool
	if err := conn.QueryRow(ctx, "select exists (select from "+pg.QuoteQualified(table.Schema, table.Name)+" where tx >= pg_snapshot_xmax(pg_current_snapshot()))").Scan(&there); err != nil {
		return pg.Describe(err)
	}
	if there {
		return fromAhead(table)
	}
	return nil
}

// clamp gives a transaction's time: it committed between two windows, and began before.
func clamp(started, done, open time.Time) time.Time {
	switch {
	case started.IsZero() || started.After(open):
		return open
	case started.Before(done):
		return done
	}
	return started
}

// Waiting counts the rows of a table that the cursor has not passed yet, up to most, and says since when the oldest waits:
// since its transaction began, or, where no column tells that, since a relay has found it, or has published the one before.
// Zero: nothing tells. Only a share needs key.
func Waiting(ctx context.Context, conn *pgx.Conn, name string, table slot.Table, key Key, most int) (rows int, since time.Time, err error) {
	o, from, found, err := unpublished(ctx, conn, name, table, key)
	if err == nil {
		_, err = o.inOrder(ctx, conn, o.read, math.MaxInt64)
	}
	if err != nil {
		return 0, since, err
	}
	started := "null::timestamptz"
	if o.started != "" {
		started = slot.Finite(pg.QuoteIdent(o.started))
	}
	var oldest *time.Time
	sql := "select count(*), min(started) from (select " + started + " as started from " + from + " limit " + strconv.Itoa(most) + ") r"
	err = pg.InTransaction(ctx, conn, func() error {
		if _, err := conn.Exec(ctx, o.plannerSQL()); err != nil {
			return err
		}
		return conn.QueryRow(ctx, sql).Scan(&rows, &oldest)
	})
	if err != nil {
		return 0, since, pg.Describe(err)
	}
	if oldest == nil && rows > 0 {
		oldest = found
	}
	if oldest != nil {
		since = *oldest
	}
	return rows, since, nil
}

// unpublished gives the rows that the cursor has not passed as w, and when a relay has found the first of them.
func unpublished(ctx context.Context, conn *pgx.Conn, name string, table slot.Table, key Key) (o *outbox, from string, found *time.Time, err error) {
	var done, read snapshot
	var marks string
	var strange bool
	var at time.Time
	if err := conn.QueryRow(ctx, "select done_snapshot::text, coalesce(window_end[cardinality(window_end)], done_snapshot)::text, mark_column, done_at, window_at[1], "+strangeSQL+" from walpost.poll_cursor c where source = $1", name).Scan(&done, &read, &marks, &at, &found, &strange); err != nil {
		return nil, "", nil, pg.Describe(err)
	}
	if strange {
		return nil, "", nil, stranger(name, at)
	}
	o, def, err := columnsOf(ctx, conn, table, marks, nil)
	if err == nil {
		err = o.share(name, def, key)
	}
	if err != nil {
		return nil, "", nil, err
	}
	if o.read = read; marks != "" {
		return o, pg.QuoteQualified(table.Schema, table.Name) + " w where " + o.waits(), found, nil
	}
	from, err = o.committedAfter(done, " order by tx") // the oldest first, also across partitions
	return o, from, found, err
}

// OnlyThere counts the rows that wait on an old primary, and that this server lacks. It looks at the newest ones, and gives their
// highest number. Both servers give out the same numbers and transaction ids, so it compares the content. Where here is nil, all count.
func OnlyThere(ctx context.Context, there, here *pgx.Conn, name string, table slot.Table, key Key) (rows int, highest int64, err error) {
	o, from, _, err := unpublished(ctx, there, name, table, key)
	if err != nil {
		return 0, 0, err
	}
	number := "w." + pg.QuoteIdent(o.number)
	sum := "encode(sha256(convert_to((to_jsonb(w.*) - " + pg.QuoteLiteral(o.marks) + ")::text, getdatabaseencoding())), 'hex')"
	var numbers []int64
	var sums []string
	err = there.QueryRow(ctx, "select array_agg("+number+"::bigint), array_agg("+sum+") from (select * from "+from+" order by "+number+" desc limit "+strconv.Itoa(fewRows)+") w").Scan(&numbers, &sums)
	if err == nil && len(numbers) > 0 {
		if here == nil {
			return len(numbers), slices.Max(numbers), nil
		}
		err = here.QueryRow(ctx, "select count(*), coalesce(max(n), 0) from (select * from unnest($1::bigint[], $2::text[]) except select "+number+", "+sum+
			" from "+pg.QuoteQualified(table.Schema, table.Name)+" w where "+number+" = any ($1::bigint[])) lacking (n)", numbers, sums).Scan(&rows, &highest)
	}
	if err != nil {
		return 0, 0, pg.Describe(err)
	}
	return rows, highest, nil
}
