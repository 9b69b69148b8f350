package poll

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/poll/scan"
	"github.com/walpost/walpost/internal/relay/poll/window"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

// findTable returns the definition of the table, if its columns make an event.
func findTable(ctx context.Context, conn *pgx.Conn, opt Options) (*catalog.Definition, error) {
	def, err := catalog.FindTable(ctx, conn, opt.Table)
	if err != nil {
		return nil, err
	}
	if def != nil {
		return def, def.Check(opt.Fits)
	}
	if err := catalog.Moved(ctx, conn, opt.Table); err != nil {
		return nil, err
	}
	return nil, &problem.Error{Kind: catalog.ErrTable, Text: "table " + opt.Table.String() + " does not exist",
		Fix: problem.Do("name it with --table, or run %q", walpost.InitPoll.And(walpost.InitCreateTable))}
}

// Outbox describes the columns and indexes that polling needs.
type Outbox struct {
	scan.Table
	Tx        bool   // there is a column tx that the server fills
	Prepared  bool   // the table has that column and both indexes
	tracking  column // tx, or the mark column
	eventTime string // a column with a time that the application sets, if any
}

// column is a column's definition. It is zero if the table has no such column.
type column struct {
	attnum      int16
	typeName    string
	notNull     bool
	defaultExpr string
}

const outboxSQL = `
with indexed as (
  select attname, indisunique and indnkeyatts = 1 as is_unique
    from pg_index join pg_attribute on attrelid = indrelid and attnum = indkey[0]
   where indrelid = $1::bigint::oid and indisvalid and indpred is null)
select coalesce(attnum, 0)::smallint, coalesce(format_type(atttypid, -1), ''), attnotnull is true,
       coalesce((select pg_get_expr(adbin, adrelid) from pg_attrdef where adrelid = c.oid and adnum = attnum), ''),
       exists (select from indexed where attname = 'tx'),
       exists (select from indexed where attname = $2),
       exists (select from indexed where attname = $2 and is_unique),
       coalesce((select attname::text from pg_attribute where attrelid = c.oid and attname in ('created_at', 'occurred_at')
                    and atttypid = 'timestamptz'::regtype order by attnotnull desc, attname limit 1), '')
  from (select $1::bigint::oid) c (oid) left join pg_attribute on attrelid = c.oid and attname = $3 and attnum > 0`

// Columns inspects a table, and refuses one that "walpost init" cannot prepare. markColumn may be empty.
func Columns(ctx context.Context, conn *pgx.Conn, def *catalog.Definition, markColumn string) (o Outbox, err error) {
	o.Definition = def
	o.Number, o.Written, err = tablescan.NumberColumns(ctx, conn, def)
	if err != nil {
		return o, err
	}
	o.Sequence, err = scan.FindSequence(ctx, conn, def, o.Number)
	if err != nil {
		return o, err
	}
	if o.Number == "" {
		return o, noSequenceError(def)
	}
	c := &o.tracking
	var txIndexed, numberIndexed bool
	err = conn.QueryRow(ctx, outboxSQL, int64(def.OID), o.Number, cmp.Or(markColumn, "tx")).
		Scan(&c.attnum, &c.typeName, &c.notNull, &c.defaultExpr, &txIndexed, &numberIndexed, &o.Unique, &o.eventTime)
	o.Tx = c.typeName == "xid8" && strings.HasSuffix(c.defaultExpr, "pg_current_xact_id()")
	o.Prepared = o.Tx && txIndexed && (o.Unique || o.Partitioned && numberIndexed) // no unique index can span partitions
	switch {
	case err != nil:
		return o, pg.Describe(err)
	case markColumn != "":
		return o, o.checkMarkColumn(markColumn)
	case c.attnum != 0 && !o.Tx:
		return o, unpollable(def, "its column tx is not defined as xid8 default pg_current_xact_id()", seeTheTable)
	}
	return o, nil
}

var seeTheTable = problem.Plain(`see "The table" in docs/polling.md`)

func unpollable(def *catalog.Definition, reason string, fix *problem.Remedy) error {
	return &problem.Error{Kind: catalog.ErrTable, Text: fmt.Sprintf("table %s cannot be polled: %s", def.Table, reason), Fix: fix}
}

// checkTx refuses a table in which a window could miss a row, or take two rows for one.
func (o *Outbox) checkTx() error {
	runInit := problem.Do("run %q to add the missing column or index if possible", walpost.InitPoll)
	switch {
	case !o.Tx:
		return unpollable(o.Definition, "it has no column tx with the transaction's id", runInit)
	case !o.Unique && !o.Partitioned:
		return unpollable(o.Definition, "its column "+o.Number+" has no unique index", runInit)
	case !o.tracking.notNull:
		const fillSQL = "alter table {table} alter tx type xid8 using coalesce(tx, pg_current_xact_id()), alter tx set not null"
		fix := problem.Do("to publish them: %s", o.SQL(fillSQL)).
			Else(`if they are already published, see "Rows without a valid transaction id" in docs/polling.md`)
		return unpollable(o.Definition, "its column tx may be null, and such rows are never published", fix)
	}
	return nil
}

// checkMarkColumn refuses a table whose new rows cannot be found by the given column.
func (o *Outbox) checkMarkColumn(name string) error {
	def, c := o.Definition, o.tracking
	args := scan.Args{"mark": pg.QuoteIdent(name)}
	isTime := strings.HasPrefix(c.typeName, "timestamp")
	switch {
	case !o.Unique && !o.Partitioned: // in partitions, the digests distinguish rows with the same number
		fix := problem.Do("create unique index concurrently on %s (%s)", def.Table, pg.QuoteIfNeeded(o.Number))
		return unpollable(def, "its column "+o.Number+" has no unique index", fix)
	case c.attnum == 0:
		fix := problem.Do("if the column was renamed: %s; otherwise set --mark-column to a nullable timestamptz column",
			o.SQL("alter table {table} rename NEW_NAME to {mark}", args))
		return unpollable(def, "its mark column "+name+" does not exist", fix)
	case isTime && c.defaultExpr != "" && !strings.HasPrefix(c.defaultExpr, "NULL::"):
		const clearSQL = "begin; alter table {table} alter {mark} drop default, alter {mark} drop not null; " +
			"update {table} set {mark} = null where {mark} >= 'TIME'; commit"
		fix := problem.Do("drop the default and clear the marks that it set, in one transaction: %s", o.SQL(clearSQL, args)).
			Warn("TIME is any time before the default was added; an earlier time only causes duplicates")
		return unpollable(def, "its column "+name+" has a default, so new rows are marked on insert and never published", fix)
	case !isTime || c.notNull:
		return unpollable(def, "it has no nullable column "+name+" of type timestamptz", seeTheTable)
	}
	return nil
}

// CheckTransactions refuses a table with rows whose transaction ids this server has not reached.
func (o *Outbox) CheckTransactions(ctx context.Context, conn *pgx.Conn) error {
	const aheadSQL = "select exists (select from {table} where tx >= pg_snapshot_xmax(pg_current_snapshot()))"
	var found bool
	if err := conn.QueryRow(ctx, o.SQL(aheadSQL)).Scan(&found); err != nil {
		return pg.Describe(err)
	}
	if found {
		return window.AheadError(o.Definition.Table)
	}
	return nil
}

// noSequenceError gives the statement that adds a sequence column to a table.
func noSequenceError(def *catalog.Definition) error {
	name := "seq"
	for slices.ContainsFunc(slices.Concat(def.Columns, def.Generated), func(c catalog.Column) bool { return c.Name == name }) {
		name = "poll_" + name
	}
	column := "bigint generated always as identity unique"
	remark := "this locks and rewrites the table, and numbers its rows in no particular order, so let the old relay publish the waiting rows first"
	if def.Partitioned { // it can have no such unique index, and before PostgreSQL 17 no new identity column
		column = "bigserial"
		remark += ". Then index the column, and grant the writers USAGE on its sequence"
	}
	sql := fmt.Sprintf("alter table %s add column %s %s", def.Table, name, column)
	return unpollable(def, "it has no column filled by a sequence with cache 1 and increment 1", problem.SQL(sql).Warn("%s", remark))
}
