package poll

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

const (
	// A row above longRow does not come with its page. There it would be in memory twice, and pgx's buffer alone would have 16 MiB.
	longRow = 7 << 20
	// Of a row that is too large, values above longValue are read in pieces.
	longValue = 64 << 10
	// pgx rounds the buffer for a message up to a power of two. A piece and its header fit into 1 MiB.
	piece = 1<<20 - 64
)

// long gives the insert of a row that is too large to be in memory, or to be printed. It has a connection of its own: the other one
// may have more rows.
func (s *Stream) long(r *row, m *slot.Message) error {
	conn, err := pg.Connect(s.ctx, s.opt.Config, s.opt.Application)
	if err != nil {
		return err
	}
	ended := context.AfterFunc(s.ctx, func() { _ = conn.PgConn().Conn().Close() })
	end := func() {
		ended()
		_ = conn.Close(s.ctx)
	}
	where := " from " + pg.QuoteQualified(s.outbox.table.Schema, s.outbox.table.Name) + " w where w." + pg.QuoteIdent(s.outbox.number) + " = "
	if s.outbox.marks != "" {
		where += strconv.FormatInt(r.id, 10) + " and " + s.outbox.digest() + " = " + strconv.FormatInt(r.digest, 10)
	} else {
		where += strconv.FormatInt(r.number, 10) + " and w.tx = '" + strconv.FormatInt(r.id, 10) + "'"
	}
	head, parts := appendInsert(nil, s.page.oid, nil, nil), []io.Reader(nil)
	bigEndian.PutUint16(head[len(head)-2:], uint16(len(s.page.kept)))
	for _, name := range s.page.kept {
		column := "w." + pg.QuoteIdent(name)
		text := "convert_to(" + column + "::text, pg_client_encoding())" // large: "offset 0" below makes it once for a query, and not for each use
		values, err := s.valuesOf(conn, fmt.Sprintf("select case when size > %d then size end, case when size <= %[1]d then value end from (select octet_length(%s) as size, %s as value%s offset 0) v",
			longValue, text, column, where))
		if slot.Unprintable(err) {
			head = append(head, 'u')
			m.Unprinted += slot.UnprintedSize
			continue
		}
		if err != nil {
			end()
			return told(err)
		}
		if values[0] == nil {
			head = appendValue(head, values[1])
			continue
		}
		n, err := strconv.ParseInt(string(values[0]), 10, 32)
		if err != nil {
			return err
		}
		head = bigEndian.AppendUint32(append(head, 't'), uint32(n))
		parts = append(parts, bytes.NewReader(head), &pieces{ctx: s.ctx, conn: conn, left: n, sql: fmt.Sprintf(
			"select substring(value from generate_series(1, %d, %d) for %[2]d) from (select %s as value%s offset 0) v", n, piece, text, where)})
		m.Size += int64(len(head)) + n
		head = nil
	}
	m.Size += int64(len(head))
	all := io.MultiReader(append(parts, bytes.NewReader(head), closing(end))...)
	if m.Unprinted == 0 && m.Size <= int64(s.opt.LongMessage) { // it is above longRow, or another row could not be printed
		s.page.long = slices.Grow(s.page.long[:0], int(m.Size))[:m.Size]
		m.Data, m.Size = s.page.long, 0
		if _, err = io.ReadFull(all, m.Data); err == nil {
			_, err = io.Copy(io.Discard, all) // closes the connection
		}
		return err
	}
	m.Data = make([]byte, min(headOfLong, m.Size))
	_, err = io.ReadFull(all, m.Data)
	m.Rest = all
	return err
}

// valuesOf gives what a query says of a row.
func (s *Stream) valuesOf(conn *pgx.Conn, sql string) (values [][]byte, err error) {
	err = pg.InTransaction(s.ctx, conn, func() error {
		if _, err := conn.Exec(s.ctx, patient); err != nil {
			return err
		}
		result := conn.PgConn().ExecParams(s.ctx, sql, nil, nil, nil, nil).Read()
		if result.Err == nil && len(result.Rows) != 1 {
			return fmt.Errorf("a row of %s was deleted before it was published: %w", s.outbox.table, slot.ErrClosed)
		}
		if result.Err == nil {
			values = result.Rows[0]
			return pg.Columns(2, values)
		}
		return result.Err
	})
	return values, err
}

// closing is the end of a row, after which its connection is not needed.
type closing func()

func (end closing) Read([]byte) (int, error) {
	end()
	return 0, io.EOF
}

// pieces reads a long value. One query gives them all: to print the value for each would take long.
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
		if _, err := p.conn.Exec(p.ctx, "begin; "+pg.ReadCommitted+"; "+patient); err != nil {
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
