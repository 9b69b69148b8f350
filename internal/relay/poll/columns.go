package poll

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/poll/marks"
	"github.com/walpost/walpost/internal/relay/poll/scan"
	"github.com/walpost/walpost/internal/relay/poll/window"
	"github.com/walpost/walpost/slot"
)

// findTable returns the definition of the table, if its columns make an event.
func findTable(ctx context.Context, conn *pgx.Conn, opt Options) (*slot.Definition, error) {
	def, err := slot.FindTable(ctx, conn, opt.Table)
	if err != nil {
		return nil, err
	}
	if def != nil {
		return def, def.Check(opt.Fits)
	}
	if err := slot.Moved(ctx, conn, opt.Table); err != nil {
		return nil, err
	}
	return nil, &slot.Error{Kind: slot.ErrTable, Text: "table " + opt.Table.String() + " does not exist",
		Fix: problem.Do("name it with --table, or run %q", walpost.InitPoll.And(walpost.InitCreateTable))}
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
	sequence    scan.Sequence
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
	if o.sequence, err = scan.FindSequence(ctx, conn, def, o.Number); err != nil {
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

func (o *Outbox) table(def *slot.Definition) *scan.Table {
	return &scan.Table{Definition: def, Number: o.Number, Unique: o.Unique, Written: o.Started, Sequence: o.sequence}
}

// unpollable returns the error for what a table lacks, or nil if fault is empty.
func unpollable(table slot.Table, fault string) error {
	if fault == "" {
		return nil
	}
	return &slot.Error{Kind: slot.ErrTable, Text: "table " + table.String() + " cannot be polled: " + fault,
		Fix: problem.Do("run %q to add the missing column or index if possible", walpost.InitPoll)}
}

// checkTx refuses a column tx that may be null, since no search finds such a row.
func (o *Outbox) checkTx(table slot.Table) error {
	if !o.nullable {
		return nil
	}
	return &slot.Error{
		Kind: slot.ErrTable, Text: "table " + table.String() + " cannot be polled: its column tx may be null, and such rows are never published",
		Fix: problem.Do("to publish them: alter table %s alter tx type xid8 using coalesce(tx, pg_current_xact_id()), alter tx set not null",
			pg.QuoteQualified(table.Schema, table.Name)).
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
		return window.AheadError(table)
	}
	return nil
}

// A row needs a time that stays: how long events wait is told by it. Where no default says when a row was written, this is the
// application's.
const writtenSQL = `
select coalesce((select attname::text from pg_attribute where attrelid = $1::bigint::oid and attname in ('created_at', 'occurred_at')
  and atttypid = 'timestamptz'::regtype and not attisdropped order by attnotnull desc, attname limit 1), '')`

const markColumnSQL = `
select coalesce((select format_type(atttypid, -1) || case when attnotnull then ' not null' else '' end
  from pg_attribute where attrelid = $1::bigint::oid and attname = $2 and attnum > 0 and not attisdropped), ''),
       exists (select from pg_attribute a where attrelid = $1::bigint::oid and attname = $2 and ` + marks.HasDefaultSQL + `)`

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
				pg.QuoteQualified(def.Schema, def.Name), pg.QuoteIdent(column)),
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

// noSequenceError gives the statement that adds a sequence column to a table.
func noSequenceError(def *slot.Definition) error {
	name := "seq"
	for slices.ContainsFunc(slices.Concat(def.Columns, def.Generated), func(c slot.Column) bool { return c.Name == name }) {
		name = "poll_" + name
	}
	column := "bigint generated always as identity unique"
	remark := "this locks and rewrites the table, and numbers its rows in no particular order, so let the old relay publish the waiting rows first"
	if def.Partitioned { // it can have no such unique index, and before PostgreSQL 17 no new identity column
		column = "bigserial"
		remark += ". Then index the column, and grant the writers USAGE on its sequence"
	}
	sql := fmt.Sprintf("alter table %s add column %s %s", def.Table, name, column)
	return &slot.Error{
		Kind: slot.ErrTable, Text: fmt.Sprintf("table %s cannot be polled: it has no column filled by a sequence with cache 1 and increment 1", def.Table),
		Fix: problem.SQL(sql).Warn("%s", remark),
	}
}

// notUniqueError gives the statement that indexes a table's sequence column.
func notUniqueError(table slot.Table, column string) error {
	return &slot.Error{
		Kind: slot.ErrTable, Text: fmt.Sprintf("table %s cannot be polled: its column %s has no unique index", table, column),
		HintText: fmt.Sprintf("create unique index concurrently on %s (%s)", table, pg.QuoteIfNeeded(column)),
	}
}
