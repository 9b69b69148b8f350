package tablescan

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// Selection says which rows of a table to read again.
type Selection struct {
	// Any are values of columns, by name; a row has to have those of one of them. Empty:
	// all rows.
	Any []map[string]string
	// Others says that values which a column cannot have are for other tables. Else they are an error.
	Others bool
	// From and To bound the time of the rows; zero: not at all. To is left out. TimeColumn
	// has that time; empty: a column that the server fills with its clock, or the commit.
	From, To   time.Time
	TimeColumn string
	// WrittenBefore leaves out the rows that were written after this point: see pg.WrittenAfter.
	// Empty: none.
	WrittenBefore string
	// Order is that of SnapshotOptions.
	Order string
}

// filter returns the conditions on columns. written is the SQL for a row's time.
func (sel Selection) filter(def *catalog.Definition, written string) (conditions []string) {
	var alternatives []string
	for _, values := range sel.Any {
		var terms []string
		for _, column := range slices.Sorted(maps.Keys(values)) {
			term := pg.QuoteIdent(column) + " = " + pg.QuoteLiteral(values[column])
			if sel.Others && !def.Takes(column, values[column]) {
				term = "false"
			}
			terms = append(terms, term)
		}
		alternatives = append(alternatives, strings.Join(terms, " and "))
	}
	if len(alternatives) > 0 {
		conditions = append(conditions, strings.Join(alternatives, " or "))
	}
	if !sel.From.IsZero() {
		conditions = append(conditions, pg.NotBefore(written, sel.From))
	}
	if !sel.To.IsZero() {
		conditions = append(conditions, pg.Before(written, sel.To))
	}
	return conditions
}

// Cursor reads rows in order, as slowly as its caller likes. The server keeps a list of their locations and no snapshot,
// so vacuum is not held back. Rows that are deleted, updated or moved before their turn are left out.
//
// It needs the connection for itself, and is not safe for concurrent use.
type Cursor struct {
	conn    *pgx.Conn
	def     *catalog.Definition
	sel     Selection
	located rowSet // the rows that pass sel's filter, whenever they were written
	order   namedOrder
	time    string
	total   int64
	last    string
}

const cursorName = "walpost_rows"

// OpenCursor selects and sorts the rows. It closes the connection's other cursors and removes its statement timeout.
// A faulty selection is reported as a *problem.Error.
func OpenCursor(ctx context.Context, conn *pgx.Conn, def *catalog.Definition, sel Selection) (*Cursor, error) {
	c := &Cursor{conn: conn, def: def, sel: sel}
	if err := c.declare(ctx, false); err != nil {
		return nil, err
	}
	return c, nil
}

// Rewind returns to the first row, even after another Cursor has used the connection. It scans the table again only if
// the rows are no longer where they were.
func (c *Cursor) Rewind(ctx context.Context) error {
	total := c.total
	if err := c.declare(ctx, false); err != nil || c.total == total {
		return err
	}
	c.located, c.order = rowSet{}, namedOrder{}
	return c.declare(ctx, false)
}

// declare selects the rows and declares the server's cursor in one snapshot, which it then releases. It keeps an order
// that was chosen before, unless fullCheck asks to check the whole table for a restarted sequence.
func (c *Cursor) declare(ctx context.Context, fullCheck bool) error {
	if _, err := c.conn.Exec(ctx, readingSettings+"; set statement_timeout = 0; close all; "+resetPlanner); err != nil {
		return c.explain(err)
	}
	err := pgx.BeginTxFunc(ctx, c.conn, pgx.TxOptions{IsoLevel: pgx.RepeatableRead, AccessMode: pgx.ReadOnly}, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, pg.CancelOnDisconnect); err != nil {
			return err
		}
		rows, err := c.selected(ctx, c.sel)
		if err != nil {
			return err
		}
		if fullCheck {
			rows.blocks = ""
		}
		if fullCheck || c.order.By == "" {
			if c.order, err = rows.order(ctx, c.sel.Order); err != nil {
				return err
			}
		}
		// The user's SQL may refer to the table itself. And a stored Place needs ties to be broken as before, which depends on
		// the order in which partitions are read.
		if isExpression(c.def, c.sel.Order) || c.def.Partitioned && !c.order.unique {
			rows.blocks = ""
		}
		_, err = tx.Exec(ctx, fmt.Sprintf("declare %s scroll cursor with hold for select %s from %s order by %s", cursorName, refColumns, rows, c.order.By))
		return err
	})
	if err != nil {
		return c.explain(err)
	}
	tag, err := c.conn.Exec(ctx, forceTIDScans+"; move forward all in "+cursorName)
	if err != nil {
		return c.explain(err)
	}
	c.total, c.last = tag.RowsAffected(), ""
	return c.moveTo(ctx, 0)
}

// selected returns the rows of a selection, and locates them unless the previous selection had the same filter.
func (c *Cursor) selected(ctx context.Context, sel Selection) (rows rowSet, err error) {
	if !sel.From.IsZero() || !sel.To.IsZero() {
		if c.time, err = WrittenAt(ctx, c.conn, c.def, sel.TimeColumn); err != nil {
			return rows, err
		}
	}
	rows = rowSet{conn: c.conn, def: c.def, conditions: sel.filter(c.def, c.time)}
	if !slices.Equal(rows.conditions, c.located.conditions) {
		if rows.blocks, err = rows.locate(ctx); err != nil {
			return rows, err
		}
		if rows.blocks != "" && c.def.Partitioned && c.time != "" && len(sel.Any) == 0 {
			rows.blocks = fromClause(c.def) // the time prunes partitions, whereas each range would be read in all of them
		}
		c.located = rows
	}
	rows.blocks = c.located.blocks
	rows.contiguous = len(sel.Any) == 0 && sel.TimeColumn == "" && len(c.def.Uncopied) == 0
	if sel.WrittenBefore != "" {
		rows = rows.where("not (" + pg.WrittenAfter(sel.WrittenBefore) + ")")
	}
	return rows.where(c.def.Uncopied...), nil
}

// Newer counts the rows that only sel.WrittenBefore leaves out, and that were written before the later point than.
func (c *Cursor) Newer(ctx context.Context, sel Selection, than string) (s Span, err error) {
	newer := pg.WrittenAfter(sel.WrittenBefore)
	sel.WrittenBefore = than
	rows, err := c.selected(ctx, sel)
	if err != nil {
		return s, c.explain(err)
	}
	written, err := WrittenAt(ctx, c.conn, c.def, sel.TimeColumn)
	if err != nil && !errors.Is(err, catalog.ErrTable) {
		return s, err
	}
	if s, _, err = rows.where(newer).span(ctx, written); err != nil {
		return s, c.explain(err)
	}
	return s, nil
}

func columnNames(d *catalog.Definition) string {
	names := make([]string, len(d.Columns))
	for i, column := range d.Columns {
		names[i] = column.Name
	}
	return strings.Join(names, ", ")
}

// explain adds the hint for an error in selecting the rows.
func (c *Cursor) explain(err error) error {
	doing := "select rows of " + c.def.String()
	state := pg.SQLState(err)
	if cause, ok := errors.AsType[*pgconn.PgError](err); ok && !pg.IsLocked(err) {
		err = cause
	}
	switch {
	case errors.Is(err, catalog.ErrTable):
		return err
	case state == pgerrcode.InsufficientPrivilege:
		return catalog.AppendCause(&problem.Error{
			Kind: catalog.ErrDenied, Text: doing, Err: err,
			Fix: problem.Plain("grant select on " + c.def.Quoted() + " to " + pg.QuoteIdent(c.conn.Config().User) + "; under row-level security the role needs bypassrls"),
		})
	case state == pgerrcode.ConfigurationLimitExceeded: // temp_file_limit
		return catalog.AppendCause(&problem.Error{Kind: catalog.ErrServer, Text: doing, Err: err, Fix: problem.Plain("select fewer rows at a time, or raise temp_file_limit")})
	case strings.HasPrefix(state, "42"), strings.HasPrefix(state, "22"):
		return catalog.AppendCause(&problem.Error{Kind: catalog.ErrTable, Text: doing, Err: err, Fix: problem.Plain("the table's columns are " + columnNames(c.def))})
	}
	return catalog.Describe(doing, err)
}

// Total is the number of rows.
func (c *Cursor) Total() int64 { return c.total }

// Order is how the rows are sorted.
func (c *Cursor) Order() Order { return c.order.Order }

// Place names the last row that Next has handed over, for Seek, and how the rows were sorted.
func (c *Cursor) Place() string { return c.last }

func (c *Cursor) place(r ref) string { return r.String() + c.orderSuffix() }

func (c *Cursor) orderSuffix() string { return " " + ValueDigest([]byte(c.order.name)) }

// Seek moves past the Place of an earlier Cursor with the same Selection. If that row is gone or the order has changed,
// found is false and the cursor is at its beginning.
func (c *Cursor) Seek(ctx context.Context, place string) (passed int64, found bool, err error) {
	if !strings.HasSuffix(place, c.orderSuffix()) { // the earlier Cursor may have seen a restart among other rows
		if err := c.declare(ctx, true); err != nil {
			return 0, false, err
		}
	}
	for {
		refs, err := fetchRefs(ctx, c.conn, c.def, cursorName, 10_000)
		if err != nil {
			return 0, false, err
		}
		if len(refs) == 0 {
			return 0, false, c.moveTo(ctx, 0)
		}
		for _, r := range refs {
			if passed++; c.place(r) == place {
				c.last = place
				err = c.moveTo(ctx, passed)
				return passed, err == nil, err
			}
		}
	}
}

func (c *Cursor) moveTo(ctx context.Context, row int64) error {
	_, err := c.conn.Exec(ctx, fmt.Sprintf("move absolute %d in %s", row, cursorName))
	return readError(c.def, err)
}

// Next calls each for the next n rows, in the form of Snapshot.Rows. passed includes the rows that are gone, and is
// zero at the end.
func (c *Cursor) Next(ctx context.Context, n int, each func(row [][]byte, long *Long) error) (passed int64, err error) {
	refs, err := fetchRefs(ctx, c.conn, c.def, cursorName, n)
	if err != nil || len(refs) == 0 {
		return 0, err
	}
	if err := newRowReader(c.conn, c.def, 0).read(ctx, refs, each); err != nil {
		return 0, err
	}
	c.last = c.place(refs[len(refs)-1])
	return int64(len(refs)), nil
}
