package scan

import (
	"context"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/poll/cursor"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// noTimeoutsSQL lets a transaction take as long as the table and Kafka need, whatever the role's timeouts are.
const noTimeoutsSQL = pg.LocalSettings +
	", set_config('statement_timeout', '0', true), set_config('idle_in_transaction_session_timeout', '0', true)"

// headerSQL precedes each query. It locks the table before it reads the form: otherwise the query could wait for
// a migration, and then read what that has left.
const headerSQL = `{access}; ` + noTimeoutsSQL + ` as walpost_settings;
select set_config('statement_timeout', '{timeout}', true), pg_current_snapshot()::text, ` + pg.ServerSQL + `,
       coalesce(({form}), ''), (extract(epoch from clock_timestamp()) * 1000000)::bigint as walpost_now
 where not exists (select from {table} where false);
{planner}; `

// Query selects rows w. Its columns are a snapshot or null, the key, the number, {identity}, {written} and v.*.
// It joins {values} for v, returns at most {limit} rows, and orders them by key.
type Query struct {
	SQL   string
	Args  Args
	Limit int
	From  *int64 // if set, rows with lower keys are only checked for duplicates
}

// Scanner runs the queries of one session, one at a time. They end when its connection is closed.
type Scanner struct {
	Result // of the last query

	conn     *pgx.Conn
	cursor   *cursor.Cursor
	header   Args
	values   string
	wantForm string
	timeout  time.Duration // for an answer; zero until SetTimeout

	skew     atomic.Int64 // of the server's clock against ours
	lastSeen atomic.Value // time.Time
}

// NewScanner prepares the queries on a table. Rows above maxBytes are left to ReadLong, unless it is zero.
func NewScanner(ctx context.Context, conn *pgx.Conn, t *Table, c *cursor.Cursor, payload string, maxBytes int) (*Scanner, error) {
	var wide, expanding []string
	var payloadAt int16
	if err := conn.QueryRow(ctx, columnsSQL, int64(t.OID), payload).Scan(&wide, &expanding, &payloadAt); err != nil {
		return nil, pg.Describe(err)
	}
	form := t.SQL(formSQL, Args{
		"name": pg.QuoteLiteral(t.SQL("{table}")), "intact": t.Tracking.Intact, "sequence": t.Sequence.oid,
		"payload": pg.QuoteLiteral(payload), "payload_at": payloadAt,
	})
	header := Args{"access": pg.Writing, "form": form, "planner": t.Tracking.Planner}
	if c.Unmoved {
		header["access"] = pg.ReadCommitted
	}
	values := valuesSQL(wide, expanding, min(maxBytes, longRow))
	return &Scanner{Result: Result{table: t, maxIdle: c.Lease / 2}, conn: conn, cursor: c, header: header, values: values}, nil
}

// Pin describes the table. Later queries fail if its form differs from this description.
func (s *Scanner) Pin(ctx context.Context) (catalog.PublishedTable, error) {
	t, err := catalog.PolledTable(ctx, s.conn, s.table.Definition, s.table.Tracking.TxColumn)
	s.wantForm = fmt.Sprintf("%d %s %s %d", t.OID, t.Named, t.Schemas.Written, t.Tx)
	return t, err
}

// SetTimeout allows later answers enough time, given how long a search of the table took.
func (s *Scanner) SetTimeout(took time.Duration) { s.timeout = max(s.timeout, 6*s.cursor.Lease+4*took) }

// ServerNow estimates the server's time. Any goroutine may call it.
func (s *Scanner) ServerNow() time.Time { return time.Now().Add(time.Duration(s.skew.Load())) }

// LastSeen returns when the server last answered a query. Any goroutine may call it.
func (s *Scanner) LastSeen() time.Time {
	at, _ := s.lastSeen.Load().(time.Time)
	return at
}

// Search is Query, but also renews the lease if that is due, which saves an idle relay a transaction. The renewal comes
// last, because it locks the cursor. The query then returns one row, since further rows could delay the commit.
func (s *Scanner) Search(q Query) error {
	c := s.cursor
	if c.Unmoved || c.LeaseLeft() >= c.Lease*3/4 {
		return s.Query(q)
	}
	sent := time.Now()
	q.SQL += "; {renew}"
	q.Args["renew"] = c.RenewSQL()
	q.Limit = 1
	if err := s.Query(q); err != nil {
		return err
	}
	if !s.renewed {
		return c.InUseError("")
	}
	c.Renewed(sent)
	return nil
}

// Query runs a query and reads its first rows. A row that the server cannot print, or not in time, comes without values.
func (s *Scanner) Query(q Query) error {
	if !s.unprintable {
		// Printing a row can take seconds. The server stops before we give it up, and the rows until then count.
		err := s.run(q, s.values, s.timeout/4, s.readRows)
		if err != nil || !s.unprintable || len(s.Rows) > 0 {
			return err
		}
	}
	sent := time.Now()
	q.Limit = min(q.Limit, 2) // the first may be below q.From
	if err := s.run(q, NoValues, 0, s.readRows); err != nil {
		return err
	}
	if s.timeout > 0 { // the search may have been slow, and not the row
		s.SetTimeout(time.Since(sent))
	}
	if s.unprintable && len(s.Rows) == 0 { // continuing would skip the row
		return &problem.Error{
			Kind: catalog.ErrTable,
			Text: fmt.Sprintf("PostgreSQL cannot read the next row of %s, even without its values: a generated column may be too large", s.table.Table),
			Fix:  problem.Plain("select all columns of the newest rows, which shows the server's error; then shorten the row, or drop the generated column"),
		}
	}
	s.CutShort = true
	return nil
}

// Continue reads the next rows of a result that HasMore.
func (s *Scanner) Continue() error { return describe(s.withTimeout(s.readRows)) }

// Pairs calls each with the two integers of every row of a query.
func (s *Scanner) Pairs(sql string, args Args, each func(a, b int64)) error {
	return s.run(Query{SQL: sql, Args: args}, NoValues, 0, func() error { return s.readPairs(each) })
}

// Count returns the one integer that a query selects.
func (s *Scanner) Count(ctx context.Context, sql string, args Args) (n int64, err error) {
	err = WithoutTimeouts(ctx, s.conn, func() error { return s.conn.QueryRow(ctx, s.table.SQL(sql, args)).Scan(&n) })
	return n, describe(err)
}

// Inspect calls f in a transaction on the scanner's connection, in which a wait for a lock soon fails. The last result
// must have no more rows.
func (s *Scanner) Inspect(ctx context.Context, f func(*pgx.Conn) error) error {
	return s.withTimeout(func() error {
		return WithoutTimeouts(ctx, s.conn, func() error {
			if err := pg.Set(ctx, s.conn, "lock_timeout", "100ms"); err != nil {
				return pg.Describe(err)
			}
			return f(s.conn)
		})
	})
}

// run sends a query, and checks that the answer comes from the session's server and table.
func (s *Scanner) run(q Query, values string, statementTimeout time.Duration, read func() error) error {
	sql := s.table.SQL(headerSQL+q.SQL, q.Args, s.header,
		Args{"timeout": statementTimeout.Milliseconds(), "values": values, "written": s.table.writtenSQL(), "limit": q.Limit})
	s.progress = progress{limit: q.Limit, from: q.From, lastKey: math.MinInt64, timed: statementTimeout > 0}
	s.form = s.wantForm // until the header arrives
	err := s.withTimeout(func() error { return s.start(s.conn.PgConn().Exec(context.Background(), sql), read) })
	altered := s.form != s.wantForm || pg.SQLState(err) == pgerrcode.UndefinedColumn
	switch {
	case err != nil && !altered:
		return describe(err)
	case s.server != s.cursor.Server:
		return cursor.ErrAnotherServer
	case altered:
		return &pg.Error{
			Err:  slot.ErrAltered,
			Text: fmt.Sprintf("table %s, its sequence or its schema was altered, or another table has its name now", s.table.Table),
			Fix:  problem.Plain("no action is needed yet: the relay checks the table again and reports any problem"),
		}
	}
	s.skew.Store(int64(time.Until(s.Before.At)))
	s.lastSeen.Store(time.Now())
	return nil
}

// withTimeout closes the connection if read takes too long. One backend can hang while that of the lease still answers.
func (s *Scanner) withTimeout(read func() error) error {
	if s.timeout == 0 {
		return read()
	}
	timer := time.AfterFunc(s.timeout, s.Close)
	err := read()
	if !timer.Stop() && err != nil {
		return fmt.Errorf("PostgreSQL has not responded to a polling query for %s: %w", s.timeout.Round(time.Second), err)
	}
	return err
}

// Close closes the connection. Any goroutine may call it.
func (s *Scanner) Close() { _ = s.conn.PgConn().Conn().Close() }

// WithoutTimeouts runs f in a transaction to which the role's timeouts do not apply.
func WithoutTimeouts(ctx context.Context, conn *pgx.Conn, f func() error) error {
	return pg.InTransaction(ctx, conn, func() error {
		if _, err := conn.Exec(ctx, noTimeoutsSQL); err != nil {
			return pg.Describe(err)
		}
		return f()
	})
}

// describe explains an error of the server or the connection, and leaves ours unchanged.
func describe(err error) error {
	if _, ours := catalog.Definite(err); ours || err == nil {
		return err
	}
	return pg.Describe(err)
}
