package catalog

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
)

// Table names a table exactly as the catalogue has it: upper case stays upper
// case, and nothing is folded.
type Table struct {
	Schema string
	Name   string
}

// ParseTable reads schema.table or table, each part plain or in double quotes.
// Without a schema it is public.
func ParseTable(s string) (Table, error) {
	var parts []string
	for rest := strings.TrimSpace(s); ; {
		part, after, ok := pg.CutIdent(rest)
		if !ok || part == "" || len(part) > 63 || strings.ContainsRune(part, 0) {
			return Table{}, fmt.Errorf("%q is not a table name: write schema.table, and double-quote any part that contains a dot", s)
		}
		parts = append(parts, part)
		if after == "" {
			break
		}
		rest = after[1:]
	}
	switch len(parts) {
	case 1:
		return Table{Schema: "public", Name: parts[0]}, nil
	case 2:
		return Table{Schema: parts[0], Name: parts[1]}, nil
	}
	return Table{}, fmt.Errorf("%q is not a table name: it has more than two parts", s)
}

// String gives schema.table, quoted where PostgreSQL would quote, so that
// ParseTable reads it back.
func (t Table) String() string { return pg.QuoteIfNeeded(t.Schema) + "." + pg.QuoteIfNeeded(t.Name) }

// Quoted returns schema.table for SQL.
func (t Table) Quoted() string { return pg.QuoteQualified(t.Schema, t.Name) }

// Column of a table in the catalogue.
type Column struct {
	Name    string
	Type    string // as format_type shows it
	TypeOID uint32
	TypeMod int32
	BaseOID uint32 // the type below a domain; zero for other types
}

// Definition is what the catalogue says of a table.
type Definition struct {
	Table
	OID         uint32
	Partitioned bool
	Persistent  bool // neither unlogged nor temporary
	Columns     []Column
	Generated   []Column // generated columns that no publication includes; the others are among Columns
	// Select is a query that gives the rows of a snapshot in its own order, in place
	// of the whole table. Empty: there is none.
	Select string
	// Was is the name under which the rows were published; empty: the one of now, or OIDs tell.
	Was Table
	// TimeZone is the zone in which a timestamp column without one dates a row. Empty: unknown; see LacksZone.
	TimeZone string

	// Uncopied are the SQL conditions that tablescan adds to leave out copies of other tables' rows.
	Uncopied []string
}

// PublishedAs returns the name under which the table's rows were published: Was if it is set, else the current name.
func (d *Definition) PublishedAs() Table {
	if d.Was.Name != "" {
		return d.Was
	}
	return d.Table
}

// FindTable looks a table up; nil means that there is none. Generated columns
// are apart, unless a publication includes them. A command gets no table whose rows it should not read: see pg.MayRead.
func FindTable(ctx context.Context, conn *pgx.Conn, t Table) (*Definition, error) {
	defs, err := FindTables(ctx, conn, []Table{t})
	return defs[t], err
}

// Identify gives the OIDs and names of the tables that exist.
func Identify(ctx context.Context, conn *pgx.Conn, tables []Table) (oids []uint32, names []string, err error) {
	defs, err := findTables(ctx, conn, tables)
	for _, def := range defs {
		oids, names = append(oids, def.OID), append(names, def.String())
	}
	return oids, names, err
}

// The mark that a relay has left names the tables that it has published. One that came from a
// dump has OIDs of other tables.
var movedSQL = `
select n.nspname, c.relname
  from walpost.checkpoint k, ` + stored.MarkTablesSQL("k.publication") + ` t
  join pg_class c on c.oid = t.oid and c.relkind in ('r', 'p') join pg_namespace n on n.oid = c.relnamespace
 where t.schema = $1 and t.name = $2 and (k.written_by is null or k.written_by::xid = k.xmin)
 order by k.updated_at desc limit 1`

// NameNow is what the outbox table is called that had that name; zero: no relay has published from one
// that is still there.
func NameNow(ctx context.Context, conn *pgx.Conn, t Table) (now Table, err error) {
	err = conn.QueryRow(ctx, movedSQL, t.Schema, t.Name).Scan(&now.Schema, &now.Name)
	if errors.Is(err, pgx.ErrNoRows) || pg.SQLState(err) != "" {
		return Table{}, nil // no checkpoint, or no right to read it
	}
	if err != nil {
		return Table{}, Describe("look up table "+t.String(), err)
	}
	return now, nil
}

// Moved says that the outbox table of that name, which does not exist, has another name or schema
// now; nil: nothing tells.
func Moved(ctx context.Context, conn *pgx.Conn, t Table) error {
	now, err := NameNow(ctx, conn, t)
	if err != nil || now == (Table{}) {
		return err
	}
	return &problem.Error{
		Kind: ErrTable,
		Text: t.String() + " is " + now.String() + " now",
		Fix:  problem.Plain("use the new name for the relay and every command, then restart the relay: --table " + shell.Quote(now.String())),
	}
}

func missingTable(ctx context.Context, conn *pgx.Conn, t Table) error {
	if err := Moved(ctx, conn, t); err != nil {
		return err
	}
	return &problem.Error{
		Kind: ErrTable,
		Text: "table " + t.String() + " does not exist",
		Fix:  problem.Do("create it with %q, or name the outbox table with --table; names are case sensitive", walpost.InitCreateTable),
	}
}

// Check says whether the table can be an outbox: whether its changes reach the
// WAL, and what fits, if not nil, says of its columns. The error is a *problem.Error.
func (d *Definition) Check(fits func(*Definition) error) error {
	if !d.Persistent {
		return &problem.Error{
			Kind: ErrTable,
			Text: "table " + d.String() + " is unlogged or temporary: its changes never reach the WAL",
			Fix:  problem.Plain("alter table " + d.Quoted() + " set logged"),
		}
	}
	if fits == nil {
		return nil
	}
	err := fits(d)
	if err == nil {
		return nil
	}
	return AppendCause(&problem.Error{Kind: ErrTable, Text: err.Error(), Fix: problem.RemedyOf(err), Err: err})
}

// TableNames returns the names of tables as people write them. The result is never nil.
func TableNames(tables []Table) []string {
	names := make([]string, len(tables))
	for i, t := range tables {
		names[i] = t.String()
	}
	return names
}

// SplitTables returns the schemas and the names of tables, as two array parameters of a query.
func SplitTables(tables []Table) (schemas, names []string) {
	schemas, names = make([]string, len(tables)), make([]string, len(tables))
	for i, t := range tables {
		schemas[i], names[i] = t.Schema, t.Name
	}
	return schemas, names
}

// OIDsOf returns the OIDs of tables.
func OIDsOf(defs []*Definition) []uint32 {
	oids := make([]uint32, len(defs))
	for i, def := range defs {
		oids[i] = def.OID
	}
	return oids
}
