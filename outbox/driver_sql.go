package outbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net"

	"github.com/jackc/pgx/v5"
)

// sqlDatabase is the driver for database/sql.
type sqlDatabase struct {
	db        *sql.DB
	isolation sql.IsolationLevel
}

func (d sqlDatabase) begin(ctx context.Context) (_ transaction, err error) {
	t := &sqlTransaction{}
	begin := d.db.BeginTx
	if isPgxType(d.db.Driver()) {
		if t.conn, err = d.db.Conn(ctx); err != nil {
			return nil, err
		}
		t.socket = socketOf(t.conn)
		t.checksCommit = true
		begin = t.conn.BeginTx
	}
	ctx, t.cancel = context.WithCancel(ctx)
	if t.tx, err = begin(ctx, &sql.TxOptions{Isolation: d.isolation}); err != nil {
		t.release()
		return nil, err
	}
	return t, nil
}

// socketOf returns the socket of a connection of pgx's driver, or nil if a wrapper hides it.
func socketOf(conn *sql.Conn) (socket net.Conn) {
	_ = conn.Raw(func(driverConn any) error { // fails only after Close
		if c, ok := driverConn.(interface{ Conn() *pgx.Conn }); ok {
			socket = c.Conn().PgConn().Conn()
		}
		return nil
	})
	return socket
}

type sqlTransaction struct {
	tx *sql.Tx
	// cancel makes database/sql roll back. It is nil for a caller's transaction, which the consumer never ends.
	cancel context.CancelFunc
	// checksCommit is set if the driver returns pgx.ErrTxCommitRollback by itself.
	checksCommit bool
	guarded      bool // the cursor of declareGuardSQL is open
	// conn and socket are set for pgx's driver, where cancel does not interrupt a statement that has another context.
	// conn keeps the socket from other transactions until release.
	conn   *sql.Conn
	socket net.Conn
}

func (t *sqlTransaction) exec(ctx context.Context, query string, args ...any) error {
	_, err := t.tx.ExecContext(ctx, query, args...)
	return err
}

func (t *sqlTransaction) queryRow(ctx context.Context, query string, args ...any) scanner {
	return t.tx.QueryRowContext(ctx, query, args...)
}

func (t *sqlTransaction) queryRows(ctx context.Context, query string, args []any, scan func(scanner) error) error {
	rows, err := t.tx.QueryContext(ctx, query, args...)
	if err != nil {
		return err
	}
	defer func() { _ = rows.Close() }() // Err reports the failure
	for rows.Next() {
		if err := scan(rows); err != nil {
			return err
		}
	}
	return rows.Err()
}

func (t *sqlTransaction) queryBatch(ctx context.Context, queries []rowQuery) error {
	for _, q := range queries {
		if err := t.queryRow(ctx, q.sql, q.args...).Scan(q.dest...); err != nil {
			return err
		}
	}
	return nil
}

func (t *sqlTransaction) savepoint(ctx context.Context) (transaction, error) {
	if err := t.exec(ctx, "savepoint walpost"); err != nil {
		return nil, err
	}
	return &sqlSavepoint{sqlTransaction: t}, nil
}

func (t *sqlTransaction) commit(ctx context.Context) error {
	defer t.rollback(ctx)
	var err error
	if t.guarded {
		err = t.exec(ctx, closeGuardSQL)
	} else if !t.checksCommit {
		// PostgreSQL answers the COMMIT of a failed transaction without an error, and not every driver notices.
		err = t.exec(ctx, "select 1")
	}
	switch {
	case err == nil:
		return t.tx.Commit()
	case sqlState(err) == inFailedTransaction:
		return pgx.ErrTxCommitRollback
	case ctx.Err() == nil && (errors.Is(err, sql.ErrTxDone) || sqlState(err) == invalidCursorName):
		return errEndedTx
	case t.guarded && sqlState(err) == "":
		return fmt.Errorf("the connection is lost, or the handler has left rows open: %w", err)
	}
	return err
}

func (t *sqlTransaction) rollback(context.Context) {
	defer t.release()
	_ = t.tx.Rollback() // fails if the transaction or its connection has ended
}

func (t *sqlTransaction) lend(ctx context.Context) (transaction, error) {
	t.guarded = true
	return t, t.exec(ctx, declareGuardSQL)
}

func (t *sqlTransaction) wasEnded(handlerFailed bool) bool {
	return handlerFailed && errors.Is(t.tx.Rollback(), sql.ErrTxDone)
}

func (t *sqlTransaction) abort() {
	if t.socket != nil {
		_ = t.socket.Close() // the driver may have closed it already
	}
	t.release()
}

// release ends the transaction if it is still open, and returns its connection to the pool.
func (t *sqlTransaction) release() {
	t.cancel()
	if t.conn != nil {
		_ = t.conn.Close() // fails only when it is repeated
	}
}

// sqlSavepoint is a savepoint, for which database/sql has no API.
type sqlSavepoint struct {
	*sqlTransaction
	ended bool
}

func (s *sqlSavepoint) commit(ctx context.Context) error {
	s.ended = true
	return s.exec(ctx, "release savepoint walpost")
}

func (s *sqlSavepoint) rollback(ctx context.Context) {
	if s.ended {
		return
	}
	ctx, cancel := cleanupContext(ctx)
	defer cancel()
	// If either statement fails, the enclosing transaction cannot commit.
	_ = s.exec(ctx, "rollback to savepoint walpost")
	_ = s.commit(ctx)
}
