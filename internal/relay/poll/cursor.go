package poll

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// cursor is the row of walpost.poll_cursor, for who has claimed it. See checkpoint.CreateCursor.
type cursor struct {
	conn  *pgx.Conn
	name  string
	owner string
	lease time.Duration

	systemID string
	server   string // see serverSQL
	epoch    int64
	expired  bool      // the last owner has not given the lease back
	until    time.Time // the lease by our own clock

	done     edge
	position int64 // of the next row that may not be published
	windows  []window
	outbox   *outbox
	marking  marking // takes the place of windows where rows have marks
}

// window is what is visible at its end, and not at that of the one before.
type window struct {
	end      edge
	number   int64 // of the next row in it that may not be published
	position int64
	spans    []span // only for the windows that a session starts with; not stored
}

// settle takes out what is published: everything below confirmed.
func (c *cursor) settle(confirmed int64) {
	if c.marking.column != "" {
		c.position = c.marking.settle(c.position, confirmed)
		return
	}
	for len(c.windows) > 1 && confirmed >= c.windows[1].position {
		c.done, c.windows = c.windows[0].end, c.windows[1:]
	}
	if len(c.windows) == 0 {
		return
	}
	w := &c.windows[0]
	if grown := confirmed - w.position; grown > 0 {
		w.position, w.number = w.position+grown, w.number+grown
	}
	c.position = w.position
}

// serverSQL names the server. The transaction ids of another one say nothing about those of the cursor that a session has in memory.
const serverSQL = pg.ServerSQL

var errAnotherServer = fmt.Errorf("PostgreSQL was restarted, or its address now points to another server: %w", slot.ErrClosed)

const systemIDSQL = `select coalesce(system_identifier::text, 'unknown') from pg_control_system()`

const findSQL = `
select outbox, mark_column, system_identifier, database_oid = (select oid from pg_database where datname = current_database()), owner, isfinite(lease_until), done_at, ` + strangeSQL + `
  from walpost.poll_cursor c where source = $1`

// strangeSQL says that a cursor's transaction ids are those of another server: a physical copy that logical replication has fed
// since has the same system identifier. Here the cursor is written by a transaction that is younger than what the cursor
// says, but for the one that made it, which may have begun before.
const strangeSQL = `(select s::text <> '` + string(everything) + `' and (pg_snapshot_xmax(s) > pg_snapshot_xmax(pg_current_snapshot()) or
  (c.xmin::text::bigint - (case when c.epoch = 0 then pg_snapshot_xmin(s) else pg_snapshot_xmax(s) end)::text::bigint) & 4294967295 >= 2147483648)
  from (select coalesce(c.window_end[cardinality(c.window_end)], c.done_snapshot) as s) newest)`

// Before the lease is over, only its owner can claim it.
const claimSQL = `
update walpost.poll_cursor
   set owner = $2, epoch = epoch + 1, lease_until = now() + $3 * interval '1 millisecond',
       done_snapshot = case when epoch = 0 and $4 then $5::pg_snapshot else done_snapshot end,
       done_at = case when epoch = 0 and $4 then 'epoch' else done_at end
 where source = $1 and (not ` + checkpoint.Leased + ` or owner = $2)
returning ` + columns

const columns = serverSQL + `, epoch, done_snapshot::text, done_at, position, window_end::text[], window_at, window_seq, window_position, mark_column, marks`

const lookSQL = `
select ` + serverSQL + `, epoch, case when epoch = 0 and $2 then $3 else done_snapshot::text end, case when epoch = 0 and $2 then 'epoch' else done_at end,
       position, window_end::text[], window_at, window_seq, window_position, mark_column, marks
  from walpost.poll_cursor where source = $1`

// SystemID names the database cluster. Where the server refuses to say, it is unknown.
func SystemID(ctx context.Context, conn *pgx.Conn) (id string, err error) {
	err = pg.InquireRow(ctx, conn, systemIDSQL).Scan(&id)
	return id, err
}

// Missing says that the cursor is not there, or that it was made with another number of shares.
func Missing(ctx context.Context, conn *pgx.Conn, name string) error {
	cursor, _, of := checkpoint.ShareOf(name)
	all, _ := checkpoint.Cursors(ctx, conn) // they only make the hint better
	for _, other := range all {
		if same, _, was := checkpoint.ShareOf(other); same == cursor && was != of {
			return otherNumber(name, other)
		}
	}
	return &slot.Error{
		Kind: slot.ErrTable,
		Text: fmt.Sprintf("there is no cursor %q in walpost.poll_cursor", name),
		Fix:  problem.Do("run %q to create it", walpost.InitPoll),
	}
}

// claim takes the lease. initial says that rows from before the cursor are events, too.
func (c *cursor) claim(ctx context.Context, table slot.Table, initial, unmoved bool) error {
	was, err := find(ctx, c.conn, c.name, table, c.outbox.marks)
	if err != nil {
		return err
	}
	c.systemID = was.systemID
	before := time.Now()
	err = pg.InTransaction(ctx, c.conn, func() error {
		if was.renamed && !unmoved {
			if _, err := c.conn.Exec(ctx, RenameSQL(c.name, table)); err != nil {
				return err
			}
		}
		sql, args := claimSQL, []any{c.name, c.owner, c.lease.Milliseconds(), initial, string(everything)}
		if unmoved {
			sql, args = lookSQL, []any{c.name, initial, string(everything)}
		}
		var ends []snapshot
		var at []time.Time
		var numbers, positions, marked []int64
		err := c.conn.QueryRow(ctx, sql, args...).Scan(&c.server, &c.epoch, &c.done.snapshot, &c.done.at, &c.position, &ends, &at, &numbers, &positions, &c.marking.column, &marked)
		c.marking.rows = make([]taken, len(marked))
		for i, number := range marked {
			if c.marking.rows[i].number = number; len(numbers) == len(marked) { // else they are published again
				c.marking.rows[i].digest = numbers[i]
			}
		}
		for i := range ends {
			c.windows = append(c.windows, window{end: edge{ends[i], at[i]}, number: numbers[i], position: positions[i]})
		}
		if len(c.marking.rows) > 0 && len(at) > 0 {
			c.marking.since = at[0]
		}
		return err
	})
	if errors.Is(err, pgx.ErrNoRows) {
		return c.taken(was.owner)
	}
	if err != nil {
		return pg.Describe(err)
	}
	c.until, c.expired = before.Add(c.lease), was.leased && was.owner != c.owner && !unmoved
	return nil
}

// Renamed is an error, unless the table of a cursor is this one, and has another name now.
func Renamed(ctx context.Context, conn *pgx.Conn, name, outbox string, table slot.Table) error {
	was, err := slot.ParseTable(outbox)
	if err != nil {
		return err
	}
	if now, err := slot.NameNow(ctx, conn, was); err != nil || now == table {
		return err
	}
	return &slot.Error{
		Kind: slot.ErrUnfit, Text: fmt.Sprintf("cursor %q is for table %s", name, outbox),
		Fix: problem.Do("use --table %s", shell.Quote(outbox)).
			Or("if that table was renamed to %s: %s; for another table, create a separate cursor with %q",
				table, RenameSQL(name, table), walpost.InitPoll.And(walpost.InitSlot)),
	}
}

// RenameSQL gives a cursor the new name of its table.
func RenameSQL(name string, table slot.Table) string {
	return "update walpost.poll_cursor set outbox = " + pg.QuoteLiteral(table.String()) + " where source = " + pg.QuoteLiteral(name)
}

func (c *cursor) taken(owner string) error {
	return &slot.Error{
		Kind: slot.ErrInUse, Text: fmt.Sprintf("instance %s has the lease of cursor %q", owner, c.name),
		HintText: "another instance is relaying; this one takes over when it stops, or within " + c.lease.String() + " if it crashes",
	}
}

// write marks what is published, and saves the cursor. Marks come first: they can take long, and a look that makes the lease longer
// would wait for the cursor. Where they fail, the cursor is saved without.
func (c *cursor) write(ctx context.Context, release bool) error {
	if len(c.marking.published) == 0 {
		return c.save(ctx, release)
	}
	err := c.update(ctx, "begin; select from walpost.poll_cursor where "+c.ours())
	if err == nil {
		c.mark(ctx)
		if c.conn.PgConn().TxStatus() == 'E' {
			_, _ = c.conn.Exec(ctx, "rollback")
		}
		err = c.save(ctx, release)
	}
	switch {
	case c.conn.PgConn().TxStatus() == 'I':
		return err
	case err != nil:
		_, _ = c.conn.Exec(ctx, "rollback")
		return err
	}
	if _, err := c.conn.Exec(ctx, "commit"); err != nil {
		return pg.Describe(err)
	}
	return nil
}

// save makes the cursor durable, and the lease longer; release ends it. Another instance that has
// claimed the cursor since keeps it as it is.
func (c *cursor) save(ctx context.Context, release bool) error {
	until := fmt.Sprintf("clock_timestamp() + %d * interval '1 millisecond'", c.lease.Milliseconds()) // a look may have made it longer meanwhile
	if release {
		until = "'-infinity'"
	}
	ends, at, from, positions := make([]string, len(c.windows)), make([]string, len(c.windows)), make([]string, len(c.windows)), make([]string, len(c.windows))
	for i, w := range c.windows {
		ends[i], at[i] = `"`+string(w.end.snapshot)+`"`, `"`+stamp(w.end.at)+`"`
		from[i], positions[i] = strconv.FormatInt(w.number, 10), strconv.FormatInt(w.position, 10)
	}
	array := func(list []string) string { return pg.QuoteLiteral("{" + strings.Join(list, ",") + "}") }
	since, seq := array(at), array(from)
	if len(c.marking.rows) > 0 {
		seq = digestsOf(c.marking.rows)
		since = fmt.Sprintf("case when window_at = '{}' or position < %d then array[now()] else window_at end", c.position)
	}
	sql := fmt.Sprintf(`update walpost.poll_cursor set lease_until = %s, done_snapshot = %s, done_at = %s, position = %d,
 window_end = %s, window_at = %s, window_seq = %s, window_position = %s, marks = %s where `,
		until, pg.QuoteLiteral(string(c.done.snapshot)), pg.QuoteLiteral(stamp(c.done.at)), c.position,
		array(ends), since, seq, array(positions), numbersOf(c.marking.rows)) + c.ours()
	before := time.Now()
	if err := c.update(ctx, sql); err != nil {
		return err
	}
	c.marking.published = nil
	c.until = before.Add(c.lease)
	return nil
}

// ours is a condition: the cursor is the one that was claimed, and on the same server.
func (c *cursor) ours() string {
	return fmt.Sprintf("source = %s and epoch = %d and %s = %s", pg.QuoteLiteral(c.name), c.epoch, serverSQL, pg.QuoteLiteral(c.server))
}

// update runs statements in one round trip, and one transaction. The last one changes the cursor, if it is still ours.
func (c *cursor) update(ctx context.Context, sql string) error {
	results, err := c.conn.PgConn().Exec(ctx, pg.Writing+"; "+pg.LocalSettings+"; select "+serverSQL+"; "+sql).ReadAll()
	switch {
	case err != nil:
		return pg.Describe(err)
	case len(results) < 3 || len(results[2].Rows) == 0 || len(results[2].Rows[0]) == 0:
		return pg.WrongAnswer()
	case string(results[2].Rows[0][0]) != c.server:
		return errAnotherServer
	case results[len(results)-1].CommandTag.RowsAffected() == 0:
		return c.taken("(unknown)")
	}
	return nil
}

// renew makes the lease longer.
func (c *cursor) renew(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.lease/2)
	defer cancel()
	before := time.Now()
	if err := c.update(ctx, c.prolong()); err != nil {
		return err
	}
	c.until = before.Add(c.lease)
	return nil
}

// prolong is the statement that makes the lease longer, and nothing else. The transaction may have begun long before.
func (c *cursor) prolong() string {
	return fmt.Sprintf("update walpost.poll_cursor set lease_until = clock_timestamp() + %d * interval '1 millisecond' where ", c.lease.Milliseconds()) + c.ours()
}

// state is what people want to know of it.
func (c *cursor) state(table slot.Table) checkpoint.Cursor {
	return checkpoint.Cursor{Outbox: table.String(), Owner: c.owner, Epoch: c.epoch, Windows: len(c.windows)}
}

func stamp(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05.999999+00") }

// columnsOf finds what is needed of the table.
func columnsOf(ctx context.Context, conn *pgx.Conn, table slot.Table, marks string, fits func(*slot.Definition) error) (*outbox, *slot.Definition, error) {
	def, err := slot.FindTable(ctx, conn, table)
	if err != nil {
		return nil, nil, err
	}
	if def == nil {
		if err := slot.Moved(ctx, conn, table); err != nil {
			return nil, nil, err
		}
		return nil, nil, &slot.Error{Kind: slot.ErrTable, Text: "table " + table.String() + " does not exist",
			Fix: problem.Do("name it with --table, or run %q", walpost.InitPoll.And(walpost.InitCreateTable))}
	}
	if err := def.Check(fits); err != nil {
		return nil, nil, err
	}
	o, err := Columns(ctx, conn, def)
	if err != nil {
		return nil, nil, err
	}
	fault := o.lacks()
	if marks != "" {
		if fault, err = Marked(ctx, conn, def, o, marks); err != nil {
			return nil, nil, err
		}
	}
	if fault != "" {
		return nil, nil, &slot.Error{Kind: slot.ErrTable, Text: "table " + table.String() + " cannot be polled: " + fault,
			Fix: problem.Do("run %q to add the missing column or index if possible", walpost.InitPoll)}
	}
	if marks != "" {
		o.txAt = 0
	} else if o.nullable {
		return nil, nil, withoutTx(table)
	}
	return &outbox{table: table, tx: o.txAt, number: o.Number, started: o.Started, unique: o.Unique, marks: marks, sequence: o.sequence}, def, nil
}

// withoutTx says that a row may have no transaction id. No look finds such a row.
func withoutTx(table slot.Table) error {
	return &slot.Error{
		Kind: slot.ErrTable, Text: "table " + table.String() + " cannot be polled: its column tx may be null, and such rows are never published",
		Fix: problem.Do("to publish them: alter table %s alter tx type xid8 using coalesce(tx, pg_current_xact_id()), alter tx set not null",
			pg.QuoteQualified(table.Schema, table.Name)).
			Else(`if they are already published, see "Rows without a valid transaction id" in docs/polling.md`),
	}
}

// Outbox says what a table has that polling needs.
type Outbox struct {
	Number  string // the column with a number that grows with every insert
	Started string // the column with the time at which the transaction started
	Unique  bool   // Number has a unique index
	Ordered bool   // Number has an index
	Tx      bool   // there is a column tx that the server fills
	Indexed bool   // the column tx has an index
	// Partitioned says that no index can make Number unique.
	Partitioned bool
	foreign     bool  // its column tx is something else
	nullable    bool  // its column tx may be null
	txAt        int16 // the place of that column
	sequence    sequence
}

// IsPrepared reports whether the table has the column tx and both indexes.
func (o *Outbox) IsPrepared() bool {
	return o.Tx && o.Indexed && (o.Unique || o.Partitioned && o.Ordered)
}

const txSQL = `
select coalesce((select format_type(a.atttypid, -1) from pg_attribute a where a.attrelid = $1::bigint::oid and a.attname = 'tx' and not a.attisdropped), ''),
       exists (select from pg_attrdef d join pg_attribute a on a.attrelid = d.adrelid and a.attnum = d.adnum
                where d.adrelid = $1::bigint::oid and a.attname = 'tx' and pg_get_expr(d.adbin, d.adrelid) like '%pg_current_xact_id()'),
       exists (select from pg_index i join pg_attribute a on a.attrelid = i.indrelid and a.attnum = i.indkey[0]
                where i.indrelid = $1::bigint::oid and a.attname = 'tx' and i.indisvalid and i.indpred is null),
       exists (select from pg_index i join pg_attribute a on a.attrelid = i.indrelid and a.attnum = i.indkey[0]
                where i.indrelid = $1::bigint::oid and a.attname = $2 and i.indisvalid and i.indisunique and i.indnkeyatts = 1 and i.indpred is null),
       exists (select from pg_index i join pg_attribute a on a.attrelid = i.indrelid and a.attnum = i.indkey[0]
                where i.indrelid = $1::bigint::oid and a.attname = $2 and i.indisvalid and i.indpred is null),
       exists (select from pg_attribute where attrelid = $1::bigint::oid and attname = 'tx' and not attnotnull),
       coalesce((select attnum from pg_attribute where attrelid = $1::bigint::oid and attname = 'tx'), 0)::smallint`

// Columns looks at a table. One without a sequence column is an error.
func Columns(ctx context.Context, conn *pgx.Conn, def *slot.Definition) (o *Outbox, err error) {
	o = &Outbox{Partitioned: def.Partitioned}
	if o.Number, o.Started, err = slot.NumberColumns(ctx, conn, def); err != nil {
		return nil, err
	}
	if o.sequence, err = sequenceOf(ctx, conn, def, o.Number); err != nil {
		return nil, err
	}
	if o.Number == "" {
		return nil, noSequenceError(def)
	}
	var kind string
	if err := conn.QueryRow(ctx, txSQL, int64(def.OID), o.Number).Scan(&kind, &o.Tx, &o.Indexed, &o.Unique, &o.Ordered, &o.nullable, &o.txAt); err != nil {
		return nil, pg.Describe(err)
	}
	o.foreign = kind != "" && (kind != "xid8" || !o.Tx)
	return o, nil
}

// Unfit says why the column tx cannot be added; empty: it can.
func (o *Outbox) Unfit() string {
	if o.foreign {
		return "its column tx is not defined as xid8 default pg_current_xact_id()"
	}
	return ""
}

// lacks says without what nothing can be read, or two events could be taken for one.
func (o *Outbox) lacks() string {
	switch {
	case o.foreign:
		return o.Unfit()
	case !o.Tx:
		return "it has no column tx with the transaction's id"
	case !o.Unique && !o.Partitioned:
		return "its column " + o.Number + " has no unique index"
	}
	return ""
}

// CreateSQL makes the cursor of a table, which begins now: what is committed from here on is
// published. It leaves one alone that is there. After one that was deleted it keeps its distance: events
// in quarantine have their positions. It begins at no position that a relay can have confirmed last, which would
// count as one that no operator has moved: those are 5 modulo 8.
//
// A checkpoint of that name tells that there was a cursor before. What waited for that one is not published: that is a
// gap (I9). Then the checkpoint goes on where the new cursor begins. One of another server is left to the relay,
// which notes the gap. So checkpoint.BeginSQL comes after this.
func CreateSQL(name string, table slot.Table, marks, systemID string) string {
	begins := "pg_current_snapshot()"
	if marks != "" {
		begins = pg.QuoteLiteral(string(everything)) + "::pg_snapshot" // the marks tell
	}
	return "with made as (\ninsert into walpost.poll_cursor (source, outbox, mark_column, system_identifier, database_oid, done_snapshot, position)\n" +
		"select " + pg.QuoteLiteral(name) + ", " + pg.QuoteLiteral(table.String()) + ", " + pg.QuoteLiteral(marks) + ", " + systemID + ", oid, " + begins + ",\n" +
		"       1 + (select coalesce(trunc(max(lsn - '0/0') / 8) * 8 + " + strconv.Itoa(leap) + ", 0) from walpost.checkpoint where slot = " + pg.QuoteLiteral(name) + " and lsn > '0/0')\n" +
		"  from pg_database where datname = current_database()\non conflict do nothing returning *),\n" + checkpoint.AnewSQL
}
