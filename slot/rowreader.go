package slot

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/pg"
)

// Long says of a row that it cannot be read as a whole: PostgreSQL cannot print it, or it is larger
// than it may be. Its long values are left out.
type Long struct {
	Bytes   int64 // of the row; of a value that cannot be printed a gigabyte
	LeftOut []bool
}

const (
	// longValue is the size above which a value of such a row is left out.
	longValue = 64 << 10
	// UnprintedSize is what is counted for a value that the server cannot print.
	UnprintedSize = 1 << 30
)

// ref is where a row is. VACUUM FULL and its like write another file, in which another row of the same transaction may have that place.
type ref struct{ table, file, place, xid string }

func (r *ref) String() string { return r.table + " " + r.file + " " + r.place + " " + r.xid }

const (
	refFile    = "coalesce(pg_relation_filenode(tableoid), 0)"
	refColumns = "tableoid, " + refFile + ", ctid, xmin"
)

// fetchRefs gives the next n places that a cursor has.
func fetchRefs(ctx context.Context, conn *pgx.Conn, def *Definition, cursor string, n int, refs []ref) ([]ref, error) {
	reader := conn.PgConn().ExecParams(ctx, fmt.Sprintf("fetch forward %d from %s", n, cursor), nil, nil, nil, nil)
	for reader.NextRow() {
		v := reader.Values()
		if err := pg.Columns(4, v); err != nil {
			_ = conn.Close(context.WithoutCancel(ctx)) // the rest would have to be read
			return nil, err
		}
		refs = append(refs, ref{string(v[0]), string(v[1]), string(v[2]), string(v[3])})
	}
	if _, err := reader.Close(); err != nil {
		return nil, describe("read "+def.String(), err)
	}
	return refs, nil
}

// rowReader reads rows by their ctid. So a row that cannot be read does not stop the others.
type rowReader struct {
	conn    *pgx.Conn
	def     *Definition
	columns []string // expressions; the table is t
	most    int      // bytes of a row; zero: any
	inside  bool     // a transaction is open, and has to stay
}

func newRowReader(conn *pgx.Conn, def *Definition) *rowReader {
	p := &rowReader{conn: conn, def: def, columns: make([]string, len(def.Columns))}
	for i, column := range def.Columns {
		p.columns[i] = "t." + pg.QuoteIdent(column.Name)
	}
	return p
}

// EachRow reads expressions of the rows of a table that where selects. The table is t. It may be called in an open
// transaction: then nothing that it sets outlasts that.
func EachRow(ctx context.Context, conn *pgx.Conn, def *Definition, columns []string, where string, each func(row [][]byte, long *Long) error) error {
	return (&rowReader{conn: conn, def: def, columns: columns, inside: conn.PgConn().TxStatus() == 'T'}).all(ctx, where, each)
}

const rowsAtOnce = 500

// all reads the rows that the end of a query selects.
func (p *rowReader) all(ctx context.Context, query string, each func(row [][]byte, long *Long) error) error {
	const cursor = "walpost_places"
	hold := " with hold"
	if p.inside {
		hold = ""
	}
	for _, statement := range []string{
		"declare " + cursor + " no scroll cursor" + hold + " for select " + refColumns + " from " + p.def.from() + query,
		"set enable_seqscan = off; set enable_hashjoin = off; set enable_mergejoin = off",
	} {
		if _, err := p.conn.Exec(ctx, statement); err != nil {
			return describe("read "+p.def.String(), err)
		}
	}
	for refs := []ref(nil); ; {
		var err error
		if refs, err = fetchRefs(ctx, p.conn, p.def, cursor, rowsAtOnce, refs[:0]); err != nil {
			return err
		}
		if len(refs) == 0 {
			break
		}
		if err := p.read(ctx, refs, each); err != nil {
			return err
		}
	}
	_, err := p.conn.Exec(ctx, "close "+cursor+"; reset enable_seqscan; reset enable_hashjoin; reset enable_mergejoin")
	if err != nil {
		return describe("read "+p.def.String(), err)
	}
	return nil
}

// read hands over the rows that are still there, in the order of refs. They are valid until each
// returns.
func (p *rowReader) read(ctx context.Context, refs []ref, each func(row [][]byte, long *Long) error) error {
	for len(refs) > 0 {
		passed, failed, err := p.batch(ctx, refs, each)
		if failed != nil || !Unprintable(err) {
			return p.result(failed, err)
		}
		// The next one that is still there is the one that cannot be read.
		for refs = refs[passed:]; len(refs) > 0 && Unprintable(err); refs = refs[1:] {
			if _, failed, err = p.batch(ctx, refs[:1], each); failed != nil || err != nil && !Unprintable(err) {
				return p.result(failed, err)
			}
			if err != nil {
				if err := p.shortened(ctx, &refs[0], each); err != nil {
					return err
				}
				refs = refs[1:]
				break
			}
		}
	}
	return nil
}

func (p *rowReader) result(failed, err error) error {
	if failed == nil && err != nil {
		return describe("read "+p.def.String(), err)
	}
	return failed
}

// batch gives the number of the last row that was handed over, what each said, and what the
// server said.
func (p *rowReader) batch(ctx context.Context, refs []ref, each func([][]byte, *Long) error) (passed int, failed, err error) {
	var tables, files, at, xids strings.Builder
	for i, r := range refs {
		if i > 0 {
			tables.WriteByte(',')
			files.WriteByte(',')
			at.WriteByte(',')
			xids.WriteByte(',')
		}
		tables.WriteString(r.table)
		files.WriteString(r.file)
		at.WriteString(`"` + r.place + `"`)
		xids.WriteString(r.xid)
	}
	statement := "select " + strings.Join(p.columns, ", ") + ", u.walpost_n" + p.limit() +
		" from unnest('{" + tables.String() + "}'::oid[], '{" + files.String() + "}'::oid[], '{" + at.String() + "}'::tid[], '{" + xids.String() + "}'::xid[])" +
		" with ordinality u (walpost_o, walpost_f, walpost_c, walpost_x, walpost_n)" +
		", " + p.def.from() + " t where t.ctid = u.walpost_c and t.tableoid = u.walpost_o and t.xmin = u.walpost_x and " + refFile + " = u.walpost_f order by u.walpost_n"
	err = p.query(ctx, statement, len(p.columns)+1, func(row [][]byte) {
		if failed == nil {
			_, _ = fmt.Sscan(string(row[len(p.columns)]), &passed)
			failed = each(row[:len(p.columns)], nil)
		}
		if failed != nil && p.inside { // a snapshot that failed is of no use, and the rest may be large
			_ = p.conn.Close(context.WithoutCancel(ctx))
		}
	})
	return passed, failed, err
}

// limit makes the server refuse a row that is too large, as it does one that it cannot print. What
// is small in the table is not printed for that: it has at most 9,000 times its size.
func (p *rowReader) limit() string {
	if p.most == 0 {
		return ""
	}
	sizes := make([]string, len(p.columns))
	for i, c := range p.columns {
		sizes[i] = "case when pg_column_size(" + c + ") <= 64 and pg_column_compression(" + c + ") is null then 0 else octet_length(" + c + "::text)::bigint end"
	}
	return fmt.Sprintf(", case when coalesce(%s, 0) > %d then repeat('x', 2000000000 + u.walpost_n::int) end", strings.Join(sizes, ", 0) + coalesce("), p.most)
}

// shortened hands over a row without its long values.
func (p *rowReader) shortened(ctx context.Context, r *ref, each func([][]byte, *Long) error) error {
	row, long := make([][]byte, len(p.columns)), &Long{LeftOut: make([]bool, len(p.columns))}
	for i, c := range p.columns {
		there := false
		size := "octet_length(convert_to((" + c + ")::text, pg_client_encoding()))"
		err := p.query(ctx, fmt.Sprintf("select %s, case when %s <= %d then %s end from %s t where t.ctid = '%s' and t.tableoid = %s and t.xmin = '%s' and %s = %s",
			size, size, longValue, c, p.def.from(), r.place, r.table, r.xid, refFile, r.file), 2, func(v [][]byte) {
			var n int64
			if there = true; v[0] != nil {
				_, _ = fmt.Sscan(string(v[0]), &n)
			}
			long.Bytes += n
			if long.LeftOut[i] = n > longValue; v[1] != nil {
				row[i] = append([]byte{}, v[1]...)
			}
		})
		switch {
		case Unprintable(err):
			long.LeftOut[i] = true
			long.Bytes += UnprintedSize
		case err != nil:
			return describe("read "+p.def.String(), err)
		case !there:
			return nil // deleted since
		}
	}
	return each(row, long)
}

func (p *rowReader) query(ctx context.Context, statement string, columns int, each func([][]byte)) error {
	if p.inside {
		if _, err := p.conn.Exec(ctx, "savepoint walpost_row"); err != nil {
			return err
		}
	}
	reader := p.conn.PgConn().ExecParams(ctx, statement, nil, nil, nil, nil)
	for reader.NextRow() {
		if err := pg.Columns(columns, reader.Values()); err != nil {
			_ = p.conn.Close(context.WithoutCancel(ctx)) // the rest would have to be read
			return err
		}
		each(reader.Values())
		pg.Forget(reader.Values())
	}
	_, err := reader.Close()
	if p.inside && (err == nil || Unprintable(err)) {
		if _, back := p.conn.Exec(ctx, "rollback to walpost_row; release walpost_row"); back != nil {
			return back
		}
	}
	return err
}

// Unprintable says that the server has refused to print a value. It is too long: in the text of JSON a
// control character takes six times its room, and a number up to 9,000 times. Or the database has another
// encoding than UTF-8, and the value has a character that UTF-8 lacks.
func Unprintable(err error) bool {
	e, ok := errors.AsType[*pgconn.PgError](err)
	return ok && (tooLong(e) || e.Code == pgerrcode.UntranslatableCharacter)
}

func tooLong(e *pgconn.PgError) bool {
	return e.Code == pgerrcode.ProgramLimitExceeded || e.Code == "XX000" && strings.HasPrefix(e.Message, "invalid memory alloc request size")
}
