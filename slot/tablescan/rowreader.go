package tablescan

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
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

// ref locates a row. It includes the file, because after VACUUM FULL another row of the same transaction may have the ctid.
type ref struct{ table, file, ctid, xid string }

func (r ref) String() string { return r.table + " " + r.file + " " + r.ctid + " " + r.xid }

const (
	refColumns = "tableoid, coalesce(pg_relation_filenode(tableoid), 0), ctid, xmin"

	// forceTIDScans makes the server fetch rows by their ctid, whatever the statistics suggest.
	forceTIDScans = "set enable_seqscan = off; set enable_hashjoin = off; set enable_mergejoin = off"
	resetPlanner  = "reset enable_seqscan; reset enable_hashjoin; reset enable_mergejoin"
)

// readError describes an error in reading a table, or returns nil.
func readError(def *catalog.Definition, err error) error {
	if err == nil {
		return nil
	}
	return catalog.Describe("read "+def.String(), err)
}

// queryText calls each for the rows of a statement, which has at least that many columns.
func queryText(ctx context.Context, conn *pgx.Conn, statement string, columns int, each func([][]byte)) error {
	reader := conn.PgConn().ExecParams(ctx, statement, nil, nil, nil, nil)
	for reader.NextRow() {
		if err := pg.Columns(columns, reader.Values()); err != nil {
			_ = conn.Close(context.WithoutCancel(ctx)) // the rest would have to be read
			return err
		}
		each(reader.Values())
		pg.Forget(reader.Values())
	}
	_, err := reader.Close()
	return err
}

// fetchRefs returns the next n rows of a cursor over refColumns.
func fetchRefs(ctx context.Context, conn *pgx.Conn, def *catalog.Definition, cursor string, n int) (refs []ref, err error) {
	err = queryText(ctx, conn, fmt.Sprintf("fetch forward %d from %s", n, cursor), 4, func(v [][]byte) {
		refs = append(refs, ref{string(v[0]), string(v[1]), string(v[2]), string(v[3])})
	})
	return refs, readError(def, err)
}

// rowReader reads rows by their ctid, so that an unreadable row does not stop the others.
type rowReader struct {
	conn          *pgx.Conn
	def           *catalog.Definition
	columns       []string // expressions, in which the table is t
	extra         []string // short expressions that follow the columns, and do not count for a row's size
	maxBytes      int      // of a row; zero means no limit
	inTransaction bool     // an unreadable row must not abort it

	partitions []string // those of the last query
	bounds     string   // their boundsSQL
}

func newRowReader(conn *pgx.Conn, def *catalog.Definition, maxBytes int) *rowReader {
	r := &rowReader{conn: conn, def: def, maxBytes: maxBytes, inTransaction: conn.PgConn().TxStatus() == 'T'}
	for _, column := range def.Columns {
		r.columns = append(r.columns, "t."+pg.QuoteIdent(column.Name))
	}
	return r
}

// EachRow reads expressions, in which the table is t, of the rows that a WHERE clause selects. It may be called in an open
// transaction, and then changes no setting beyond it.
func EachRow(ctx context.Context, conn *pgx.Conn, def *catalog.Definition, columns []string, where string, each func(row [][]byte, long *Long) error) error {
	r := newRowReader(conn, def, 0)
	r.columns = columns
	return r.readAll(ctx, fromClause(def)+where, each)
}

const rowsAtOnce = 500

// readAll reads the rows of a query, of which from is the part after FROM.
func (r *rowReader) readAll(ctx context.Context, from string, each func([][]byte, *Long) error) error {
	const cursor = "walpost_places"
	hold := "with hold"
	if r.inTransaction {
		hold = "without hold"
	}
	for _, statement := range []string{fmt.Sprintf("declare %s no scroll cursor %s for select %s from %s", cursor, hold, refColumns, from), forceTIDScans} {
		if _, err := r.conn.Exec(ctx, statement); err != nil {
			return readError(r.def, err)
		}
	}
	for {
		refs, err := fetchRefs(ctx, r.conn, r.def, cursor, rowsAtOnce)
		if err != nil {
			return err
		}
		if len(refs) == 0 {
			_, err := r.conn.Exec(ctx, "close "+cursor+"; "+resetPlanner)
			return readError(r.def, err)
		}
		if err := r.read(ctx, refs, each); err != nil {
			return err
		}
	}
}

// partitionsAtOnce limits the partitions of one query. The server checks the bounds of all of them in each, and looks there for every row.
const partitionsAtOnce = 64

// read calls each for the rows that still exist, in the order of refs.
func (r *rowReader) read(ctx context.Context, refs []ref, each func([][]byte, *Long) error) error {
	partitions := make(map[string]bool)
	first := 0
	for i, at := range refs {
		if !partitions[at.table] && len(partitions) == partitionsAtOnce {
			if err := r.readTogether(ctx, refs[first:i], each); err != nil {
				return err
			}
			clear(partitions)
			first = i
		}
		partitions[at.table] = true
	}
	return r.readTogether(ctx, refs[first:], each)
}

// readTogether is read with one query, unless a row is unprintable.
func (r *rowReader) readTogether(ctx context.Context, refs []ref, each func([][]byte, *Long) error) error {
	for len(refs) > 0 {
		rest, err := r.readPrintable(ctx, refs, each)
		if err != nil || len(rest) == 0 {
			return err
		}
		// Some row of the rest is unprintable, but not necessarily the first.
		unprintable, err := r.readPrintable(ctx, rest[:1], each)
		if err == nil && len(unprintable) > 0 {
			err = r.readShortened(ctx, rest[0], each)
		}
		if err != nil {
			return err
		}
		refs = rest[1:]
	}
	return nil
}

// readPrintable reads rows until the server refuses to print one, and returns those that were not passed to each.
func (r *rowReader) readPrintable(ctx context.Context, refs []ref, each func([][]byte, *Long) error) (rest []ref, err error) {
	var passed int
	var stopped error
	all := slices.Concat(r.columns, r.extra)
	err = r.query(ctx, refs, strings.Join(all, ", ")+", u.walpost_n"+r.sizeGuard(), len(all)+1, func(row [][]byte) {
		if stopped == nil {
			passed, _ = strconv.Atoi(string(row[len(all)]))
			stopped = each(row[:len(all)], nil)
		}
		if stopped != nil && r.inTransaction { // a failed snapshot is useless, and the rest may be large
			_ = r.conn.Close(context.WithoutCancel(ctx))
		}
	})
	if stopped == nil && slot.Unprintable(err) {
		return refs[passed:], nil
	}
	return nil, cmp.Or(stopped, readError(r.def, err))
}

// sizeGuard returns a column that makes a row above maxBytes unprintable. It does not measure values that are small on
// disk, which grow at most 9,000 times.
func (r *rowReader) sizeGuard() string {
	if r.maxBytes == 0 {
		return ""
	}
	sizes := make([]string, len(r.columns))
	for i, c := range r.columns {
		sizes[i] = fmt.Sprintf("case when pg_column_size(%[1]s) <= 64 and pg_column_compression(%[1]s) is null then 0 else coalesce(octet_length(%[1]s::text)::bigint, 0) end", c)
	}
	return fmt.Sprintf(", case when %s > %d then repeat('x', 2000000000 + u.walpost_n::int) end", strings.Join(sizes, " + "), r.maxBytes)
}

// readShortened reads a row column by column, and leaves out its long values.
func (r *rowReader) readShortened(ctx context.Context, at ref, each func([][]byte, *Long) error) error {
	row, long := make([][]byte, len(r.columns)), &Long{LeftOut: make([]bool, len(r.columns))}
	for i, c := range r.columns {
		exists := false
		size := "octet_length(convert_to((" + c + ")::text, pg_client_encoding()))"
		err := r.query(ctx, []ref{at}, fmt.Sprintf("%[1]s, case when %[1]s <= %d then %s end", size, longValue, c), 2, func(v [][]byte) {
			n, _ := strconv.ParseInt(string(v[0]), 10, 64) // zero for NULL
			long.Bytes += n
			exists, row[i], long.LeftOut[i] = true, bytes.Clone(v[1]), n > longValue
		})
		if slot.Unprintable(err) {
			long.LeftOut[i] = true
			long.Bytes += UnprintedSize
		} else if err != nil || !exists {
			return readError(r.def, err)
		}
	}
	for _, e := range r.extra {
		if err := r.query(ctx, []ref{at}, e, 1, func(v [][]byte) { row = append(row, bytes.Clone(v[0])) }); err != nil {
			return readError(r.def, err)
		}
	}
	return each(row, long)
}

const byRefSQL = `select %s
  from unnest('{%s}'::oid[], '{%s}'::oid[], '{"%s"}'::tid[], '{%s}'::xid[]) with ordinality u (walpost_o, walpost_f, walpost_c, walpost_x, walpost_n), %s t
 where t.ctid = u.walpost_c and t.tableoid = u.walpost_o and t.xmin = u.walpost_x and coalesce(pg_relation_filenode(t.tableoid), 0) = u.walpost_f%s
 order by u.walpost_n`

// readBounds sets bounds for the partitions with the given OIDs.
func (r *rowReader) readBounds(ctx context.Context, oids []string) error {
	oids = slices.Compact(slices.Sorted(slices.Values(oids)))
	if !r.def.Partitioned || slices.Equal(oids, r.partitions) {
		return nil
	}
	if err := r.conn.QueryRow(ctx, catalog.BoundsSQL, "{"+strings.Join(oids, ",")+"}").Scan(&r.bounds); err != nil {
		return err
	}
	r.partitions = oids
	return nil
}

// query selects expressions of the rows at refs. An unprintable value leaves an open transaction usable.
func (r *rowReader) query(ctx context.Context, refs []ref, expressions string, columns int, each func([][]byte)) error {
	var tables, files, ctids, xids []string
	for _, at := range refs {
		tables, files = append(tables, at.table), append(files, at.file)
		ctids, xids = append(ctids, at.ctid), append(xids, at.xid)
	}
	if err := r.readBounds(ctx, tables); err != nil {
		return err
	}
	statement := fmt.Sprintf(byRefSQL, expressions, strings.Join(tables, ","), strings.Join(files, ","), strings.Join(ctids, `","`), strings.Join(xids, ","), fromClause(r.def), r.bounds)
	if r.inTransaction {
		if _, err := r.conn.Exec(ctx, "savepoint walpost_row"); err != nil {
			return err
		}
	}
	err := queryText(ctx, r.conn, statement, columns, each)
	if r.inTransaction && (err == nil || slot.Unprintable(err)) {
		if _, err := r.conn.Exec(ctx, "rollback to walpost_row; release walpost_row"); err != nil {
			return err
		}
	}
	return err
}
