package checkpoint

import (
	"cmp"
	"context"

	"github.com/jackc/pgx/v5"
)

// The quarantine can grow from nothing to 100,000 events in a minute. The server's statistics still say that it is empty then.
// So the server joined in nested loops, and read all events once for each event of a list. A start did not end in time.
// Therefore statements that join the quarantine run without nested loops. TestNoStatementIsQuadratic watches them.
const noNestedLoops = `enable_nestloop = off`

// withoutNestedLoops runs such statements. In a transaction, as behind a pooler, the setting does not outlast that.
func withoutNestedLoops(ctx context.Context, conn *pgx.Conn, f func() error) error {
	set := "set local "
	if conn.PgConn().TxStatus() == 'I' {
		set = "set "
	}
	if _, err := conn.Exec(ctx, set+noNestedLoops); err != nil {
		return err
	}
	failed := f()
	_, err := conn.Exec(ctx, set+"enable_nestloop to default")
	return cmp.Or(failed, err)
}

// doJoins calls do with nested loops off.
func (s *Store) doJoins(ctx context.Context, doing string, f func(*pgx.Conn) error) error {
	return s.do(ctx, doing, func(conn *pgx.Conn) error {
		return withoutNestedLoops(ctx, conn, func() error { return f(conn) })
	})
}
