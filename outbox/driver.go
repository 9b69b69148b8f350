package outbox

import (
	"context"
	"time"
)

// The guard is a cursor that keeps a handler from committing its transaction by any means: PostgreSQL evaluates a held cursor
// at the commit, which then fails. After a rollback, the cursor is missing.
const (
	declareGuardSQL = `declare "a handler must not roll back" cursor with hold for select current_setting('a handler must not commit')`
	closeGuardSQL   = `close "a handler must not roll back"`

	invalidCursorName = "34000"
)

// database is what the consumer and the migrations need of a driver: pgx or database/sql.
type database interface {
	begin(ctx context.Context) (transaction, error)
}

// transaction is a transaction or a savepoint. Arguments and columns must have types that every driver
// supports, which excludes arrays.
type transaction interface {
	exec(ctx context.Context, query string, args ...any) error
	// queryRow returns a row whose Scan fails with sql.ErrNoRows if the result is empty.
	queryRow(ctx context.Context, query string, args ...any) scanner
	// queryRows calls scan for each row.
	queryRows(ctx context.Context, query string, args []any, scan func(scanner) error) error
	// queryBatch runs the queries in order, in one round trip if the driver can.
	queryBatch(ctx context.Context, queries []rowQuery) error
	savepoint(ctx context.Context) (transaction, error)
	// commit returns pgx.ErrTxCommitRollback if an earlier statement has failed.
	commit(ctx context.Context) error
	// rollback also works after ctx has ended, and does nothing after a commit.
	rollback(ctx context.Context)
	// lend returns the transaction in the form for handlers, which cannot commit it. Call commit on the result.
	lend(ctx context.Context) (transaction, error)
	// wasEnded reports whether a handler has tried to end the lent transaction, as far as that is known without a statement.
	// It may roll back if the handler has failed.
	wasEnded(handlerFailed bool) bool
	// abort ends the transaction while a handler may still be using it.
	abort()
}

// scanner is a row of a result.
type scanner interface {
	Scan(dest ...any) error
}

// rowQuery is a query that returns one row, and the destinations of its columns.
type rowQuery struct {
	sql  string
	args []any
	dest []any
}

// collectRows returns the rows of a query, as read by scan.
func collectRows[T any](ctx context.Context, tx transaction, scan func(scanner) (T, error), query string, args ...any) ([]T, error) {
	values := []T{}
	err := tx.queryRows(ctx, query, args, func(row scanner) error {
		value, err := scan(row)
		values = append(values, value)
		return err
	})
	if err != nil {
		return nil, err
	}
	return values, nil
}

func scanText(row scanner) (text string, err error) {
	err = row.Scan(&text)
	return text, err
}

// transact runs f in a new transaction or savepoint, and commits unless f fails.
func transact(ctx context.Context, begin func(context.Context) (transaction, error), f func(transaction) error) error {
	tx, err := begin(ctx)
	if err != nil {
		return err
	}
	defer tx.rollback(ctx)
	if err := f(tx); err != nil {
		return err
	}
	return tx.commit(ctx)
}

// cleanupTimeout is how long a statement that cleans up may run after its caller's context has ended.
const cleanupTimeout = 5 * time.Second

// cleanupContext returns a context that ends cleanupTimeout after ctx.
func cleanupContext(ctx context.Context) (context.Context, context.CancelFunc) {
	extended, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(cleanupTimeout, cancel) })
	return extended, func() {
		stop()
		cancel()
	}
}
