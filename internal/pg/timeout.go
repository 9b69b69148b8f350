package pg

import (
	"context"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
)

const setSQL = `select set_config($1, $2, $3)`

// inTransaction reports whether a transaction block is open.
func inTransaction(conn *pgx.Conn) bool { return conn.PgConn().TxStatus() != 'I' }

// Set changes a setting until the end of the transaction or, outside of one, of the session. A Pooled connection
// must be in a transaction, as it is within WithTimeout: otherwise Set has no effect.
func Set(ctx context.Context, conn *pgx.Conn, name, value string) error {
	_, err := conn.Exec(ctx, setSQL, name, value, inTransaction(conn) || IsPooled(conn.Config()))
	return err
}

// WithTimeout calls f while the connection has that statement_timeout; zero: none. A
// context that ends would end the connection, too. On a Pooled connection f runs in a transaction, so it needs
// a Savepoint to continue after an error.
func WithTimeout(ctx context.Context, conn *pgx.Conn, timeout time.Duration, f func() error) error {
	const name = "statement_timeout"
	milliseconds := strconv.FormatInt(timeout.Milliseconds(), 10)
	if !inTransaction(conn) && IsPooled(conn.Config()) {
		return InTransaction(ctx, conn, func() error {
			if err := Set(ctx, conn, name, milliseconds); err != nil {
				return err
			}
			return f()
		})
	}
	var before string
	var b Batch
	b.Add(`select current_setting($1)`, []any{name}, []any{&before}, nil)
	b.Add(setSQL, []any{name, milliseconds, inTransaction(conn)}, []any{nil}, nil)
	if err := b.Run(ctx, conn); err != nil {
		return err
	}
	err := f()
	if again := Set(context.WithoutCancel(ctx), conn, name, before); err == nil {
		err = again
	}
	return err
}

// CancelOnDisconnect is a statement after which the server cancels the transaction's queries if the client has gone. A
// scan without a timeout would otherwise outlive an interrupted command. It needs PostgreSQL 14 on Linux.
const CancelOnDisconnect = `select set_config(name, '1s', true) from unnest(array['client_connection_check_interval']) name
 where current_setting(name, true) is not null and version() like '%linux%'`
