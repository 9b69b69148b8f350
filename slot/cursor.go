package slot

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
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

// Cursor reads rows in their order, as slowly as its caller likes. The server keeps a list
// of where they are, and no snapshot: it may clean its tables up meanwhile. Rows that are
// deleted, updated or moved before their turn are left out.
//
// It has its connection for itself, and belongs to one goroutine.
type Cursor struct {
	conn  *pgx.Conn
	def   *Definition
	order namedOrder
	time  string
	total int64
	refs  []ref
	last  string
}

const cursorName = "walpost_rows"

// OpenCursor selects the rows, and sorts them. What is wrong with the selection comes back
// as an *Error.
func OpenCursor(ctx context.Context, conn *pgx.Conn, def *Definition, sel Selection) (*Cursor, error) {
	c := &Cursor{conn: conn, def: def}
	where, err := c.where(ctx, &sel)
	if err != nil {
		return nil, err
	}
	if _, err := conn.Exec(ctx, readingSettings+"; reset enable_seqscan; reset enable_hashjoin; reset enable_mergejoin"); err != nil {
		return nil, c.refused(&sel, err)
	}
	if c.order, err = orderOf(ctx, conn, def, sel.Order, where); err != nil {
		return nil, c.refused(&sel, err)
	}
	for _, statement := range []string{
		"close all", "begin isolation level repeatable read read only",
		"declare " + cursorName + " scroll cursor with hold for select " + refColumns + " from " + def.from() + where + " order by " + c.order.By,
		// The rows are found by their place, whatever the planner thinks of that.
		"commit", "set enable_seqscan = off; set enable_hashjoin = off; set enable_mergejoin = off",
	} {
		if _, err := conn.Exec(ctx, statement); err != nil {
			return nil, c.refused(&sel, err)
		}
	}
	tag, err := conn.Exec(ctx, "move forward all in "+cursorName)
	if err == nil {
		c.total = tag.RowsAffected()
		_, err = conn.Exec(ctx, "move absolute 0 in "+cursorName)
	}
	if err != nil {
		return nil, describe("count the rows of "+def.String(), err)
	}
	return c, nil
}

func (c *Cursor) where(ctx context.Context, sel *Selection) (string, error) {
	terms := slices.Clone(c.def.uncopied)
	if sel.WrittenBefore != "" {
		terms = append(terms, "not ("+pg.WrittenAfter(sel.WrittenBefore)+")")
	}
	if len(sel.Any) > 0 {
		var any []string
		for _, values := range sel.Any {
			var all []string
			for column, value := range values {
				if sel.Others && !c.def.takes(column, value) {
					all = append(all, "false")
					continue
				}
				all = append(all, pg.QuoteIdent(column)+" = "+pg.QuoteLiteral(value))
			}
			slices.Sort(all)
			any = append(any, strings.Join(all, " and "))
		}
		terms = append(terms, "("+strings.Join(any, " or ")+")")
	}
	if !sel.From.IsZero() || !sel.To.IsZero() {
		var err error
		if c.time, err = WrittenAt(ctx, c.conn, c.def, sel.TimeColumn); err != nil {
			return "", err
		}
		for _, bound := range []struct {
			is string
			at time.Time
		}{{" >= ", sel.From}, {" < ", sel.To}} {
			if !bound.at.IsZero() {
				terms = append(terms, c.time+bound.is+pg.QuoteLiteral(bound.at.UTC().Format("2006-01-02 15:04:05.999999+00")))
			}
		}
	}
	if len(terms) == 0 {
		return "", nil
	}
	return " where " + strings.Join(terms, " and "), nil
}

// Span is how many rows there are, and when the first and the last of them were written; zero: nothing tells.
type Span struct {
	Rows        int64
	First, Last time.Time
}

// Newer are the rows of the Selection that only WrittenBefore leaves out. It counts those that were written before a later
// transaction.
func (c *Cursor) Newer(ctx context.Context, sel Selection, than string) (s Span, err error) {
	newer := pg.WrittenAfter(sel.WrittenBefore)
	sel.WrittenBefore = than
	where, err := c.where(ctx, &sel)
	if err != nil {
		return s, err
	}
	written, err := WrittenAt(ctx, c.conn, c.def, sel.TimeColumn)
	if errors.Is(err, ErrTable) {
		written, err = "null::timestamptz", nil
	}
	if err != nil {
		return s, err
	}
	var first, last *time.Time
	err = c.conn.QueryRow(ctx, "select count(*), min(at)::timestamptz, max(at)::timestamptz from (select "+Finite(written)+" as at from "+c.def.from()+where+" and "+newer+") n").Scan(&s.Rows, &first, &last)
	if err != nil {
		return s, c.refused(&sel, err)
	}
	if first != nil {
		s.First, s.Last = first.UTC(), last.UTC()
	}
	return s, nil
}

// takes says whether a column can have a value.
func (d *Definition) takes(column, value string) bool {
	at := slices.IndexFunc(d.Columns, func(c Column) bool { return c.Name == column })
	if at < 0 {
		return true // the server says that there is none
	}
	bits := 64
	switch d.Columns[at].Type {
	case "uuid":
		digits, err := hex.DecodeString(strings.NewReplacer("-", "", "{", "", "}", "").Replace(value))
		return err == nil && len(digits) == 16
	case "smallint":
		bits = 16
	case "integer":
		bits = 32
	case "bigint":
	default:
		return true
	}
	_, err := strconv.ParseInt(value, 10, bits)
	return err == nil
}

func (d *Definition) names() string {
	names := make([]string, len(d.Columns))
	for i, column := range d.Columns {
		names[i] = column.Name
	}
	return strings.Join(names, ", ")
}

func (c *Cursor) refused(sel *Selection, err error) error {
	doing := "select rows of " + c.def.String()
	state := pg.SQLState(err)
	switch {
	case state == pgerrcode.InsufficientPrivilege:
		return withWay(&Error{
			Kind: ErrDenied, Text: doing, SQLState: state, Err: err,
			HintText: "grant select on " + c.def.quoted() + " to " + pg.QuoteIdent(c.conn.Config().User) + "; under row-level security the role needs bypassrls",
		})
	case state == pgerrcode.ConfigurationLimitExceeded: // temp_file_limit
		return withWay(&Error{Kind: ErrServer, Text: doing, SQLState: state, Err: err, HintText: "select fewer rows at a time, or raise temp_file_limit"})
	case strings.HasPrefix(state, "42"), strings.HasPrefix(state, "22"):
		return withWay(&Error{Kind: ErrTable, Text: doing, SQLState: state, Err: err, HintText: "the table's columns are " + c.def.names()})
	}
	return describe(doing, err)
}

// Total is the number of rows.
func (c *Cursor) Total() int64 { return c.total }

// Order is how the rows are sorted.
func (c *Cursor) Order() Order { return c.order.Order }

// Time is the SQL that tells when a row was written; empty where the Selection does not ask.
func (c *Cursor) Time() string { return c.time }

// Place names the last row that Next has handed over, for Seek, and how the rows were sorted.
func (c *Cursor) Place() string { return c.last }

func (c *Cursor) place(r *ref) string { return r.String() + " " + ValueDigest([]byte(c.order.name)) }

// Seek goes past the row with that name, which another Cursor with the same Selection
// had. It is false, and the cursor at its beginning, where that row is not there any more, or the rows
// are sorted in another way since.
func (c *Cursor) Seek(ctx context.Context, place string) (passed int64, found bool, err error) {
	for {
		refs, err := c.fetch(ctx, 10_000)
		if err != nil {
			return 0, false, err
		}
		if len(refs) == 0 {
			break
		}
		for i := range refs {
			if passed++; c.place(&refs[i]) == place {
				c.last = place
				_, err = c.conn.Exec(ctx, fmt.Sprintf("move absolute %d in %s", passed, cursorName))
				return passed, err == nil, err
			}
		}
	}
	_, err = c.conn.Exec(ctx, "move absolute 0 in "+cursorName)
	return 0, false, err
}

func (c *Cursor) fetch(ctx context.Context, n int) (_ []ref, err error) {
	c.refs, err = fetchRefs(ctx, c.conn, c.def, cursorName, n, c.refs[:0])
	return c.refs, err
}

// Next hands over the next n rows: the columns of the table, in their order, as the type's
// output function prints them, nil for NULL. They are valid until each returns. passed
// counts also those that are gone; it is zero at the end.
func (c *Cursor) Next(ctx context.Context, n int, each func(row [][]byte, long *Long) error) (passed int64, err error) {
	refs, err := c.fetch(ctx, n)
	if err != nil || len(refs) == 0 {
		return 0, err
	}
	if err := newRowReader(c.conn, c.def).read(ctx, refs, each); err != nil {
		return 0, err
	}
	c.last = c.place(&refs[len(refs)-1])
	return int64(len(refs)), nil
}
