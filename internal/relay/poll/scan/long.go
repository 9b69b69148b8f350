package scan

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/tablescan"
)

const (
	// A row above longRow is not read with its page, where it would be in memory twice.
	longRow = 7 << 20
	// The values of such a row are read in pieces if they exceed longValue.
	longValue = 64 << 10
	// A piece and its header fit into 1 MiB, because pgx rounds its buffer up to a power of two.
	pieceBytes = 1<<20 - 64
	// HeadBytes is how much of a long message is in its Data.
	HeadBytes = 1 << 10
)

// valueSQL returns a long value's size, or a short value. The offset makes the server print it only once.
const valueSQL = `select case when size > {long} then size end, case when size <= {long} then value end
  from (select octet_length(convert_to(w.{column}::text, pg_client_encoding())) as size, w.{column} as value
          from {table} w where w.{number} = {row} and {identity} = '{wanted}' offset 0) v`

const piecesSQL = `select substring(value from generate_series(1, {size}, {piece}) for {piece})
  from (select convert_to(w.{column}::text, pg_client_encoding()) as value
          from {table} w where w.{number} = {row} and {identity} = '{wanted}' offset 0) v`

// ReadLong fills m with the insert of a row that came without values. Above maxBytes, m.Rest streams it.
// It needs a connection of its own, which it closes, because the scanner's may have more rows.
func (s *Scanner) ReadLong(ctx context.Context, conn *pgx.Conn, row *Row, maxBytes int, m *slot.Message) error {
	stop := context.AfterFunc(ctx, func() { _ = conn.PgConn().Conn().Close() })
	disconnect := func() {
		stop()
		_ = conn.Close(ctx)
	}
	var parts []io.Reader
	head := appendInsert(nil, s.table.OID, nil, nil)
	bigEndian.PutUint16(head[len(head)-2:], uint16(len(s.layout.names)))
	for _, name := range s.layout.names {
		args := Args{"column": pg.QuoteIdent(name), "row": row.Number, "wanted": row.Identity, "long": longValue, "piece": pieceBytes}
		value, size, err := s.table.readValue(ctx, conn, args)
		switch {
		case slot.Unprintable(err):
			head = append(head, 'u')
			m.Unprinted += tablescan.UnprintedSize
		case err != nil:
			disconnect()
			return describe(err)
		case size == 0:
			head = appendValue(head, value)
		default:
			head = bigEndian.AppendUint32(append(head, 't'), uint32(size))
			sql := s.table.SQL(piecesSQL, args, Args{"size": size})
			parts = append(parts, bytes.NewReader(head), &pieces{ctx: ctx, conn: conn, left: size, sql: sql})
			m.Size += int64(len(head)) + size
			head = nil
		}
	}
	m.Size += int64(len(head))
	insert := io.MultiReader(append(parts, bytes.NewReader(head), closing(disconnect))...)
	if m.Unprinted > 0 || m.Size > int64(maxBytes) {
		m.Data = make([]byte, min(HeadBytes, m.Size))
		m.Rest = insert
	} else {
		s.longRow = slices.Grow(s.longRow[:0], int(m.Size))[:m.Size]
		m.Data = s.longRow
		m.Size = 0
	}
	_, err := io.ReadFull(insert, m.Data)
	if err == nil && m.Rest == nil {
		_, err = io.Copy(io.Discard, insert) // closes the connection
	}
	return err
}

// readValue returns either a short value, or the size of a long one.
func (t *Table) readValue(ctx context.Context, conn *pgx.Conn, args Args) (value []byte, size int64, err error) {
	err = WithoutTimeouts(ctx, conn, func() error {
		result := conn.PgConn().ExecParams(ctx, t.SQL(valueSQL, args), nil, nil, nil, nil).Read()
		switch err := cmp.Or(result.Err, pg.Columns(2, result.Rows...)); {
		case err != nil:
			return err
		case len(result.Rows) != 1:
			return fmt.Errorf("a row of %s was deleted before it was published: %w", t.Table, slot.ErrClosed)
		case result.Rows[0][0] != nil:
			return parseIntegers(result.Rows[0], &size)
		}
		value = result.Rows[0][1]
		return nil
	})
	return value, size, err
}

// closing is an empty reader at the end of a row, which closes the row's connection.
type closing func()

func (end closing) Read([]byte) (int, error) {
	end()
	return 0, io.EOF
}

// pieces reads a long value with a single query, so that the server prints the value only once.
type pieces struct {
	ctx  context.Context
	conn *pgx.Conn
	sql  string
	left int64
	rows *pgconn.ResultReader
	now  []byte
}

func (p *pieces) Read(b []byte) (int, error) {
	if p.rows == nil {
		if _, err := p.conn.Exec(p.ctx, "begin; "+pg.ReadCommitted+"; "+noTimeoutsSQL); err != nil {
			return 0, pg.Describe(err)
		}
		p.rows = p.conn.PgConn().ExecParams(p.ctx, p.sql, nil, nil, nil, []int16{pgx.BinaryFormatCode})
	}
	if len(p.now) == 0 {
		if !p.rows.NextRow() {
			return 0, p.end()
		}
		if err := pg.Columns(1, p.rows.Values()); err != nil {
			return 0, err
		}
		p.now = p.rows.Values()[0]
		p.left -= int64(len(p.now))
	}
	n := copy(b, p.now)
	p.now = p.now[n:]
	return n, nil
}

func (p *pieces) end() error {
	_, err := p.rows.Close()
	if err == nil {
		_, err = p.conn.Exec(p.ctx, "commit")
	}
	switch {
	case err != nil:
		return pg.Describe(err)
	case p.left > 0:
		return fmt.Errorf("a row was deleted while it was read: %w", slot.ErrClosed)
	}
	return io.EOF
}
