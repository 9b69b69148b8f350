package checkpoint

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
)

// Executor is a connection or a transaction.
type Executor interface {
	Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error)
}

// run executes a statement and gives the number of its rows.
func run(ctx context.Context, db Executor, sql string, args ...any) (n int64, err error) {
	err = numbered(ctx, db, func() error {
		rows, err := db.Query(ctx, sql, args...)
		if err != nil {
			return err
		}
		rows.Close()
		n = rows.CommandTag().RowsAffected()
		return rows.Err()
	})
	return n, noStore(err)
}

// runIfUsable is run for a statement that may be left out: where the tables are of an older release, or the role lacks the right.
func runIfUsable(ctx context.Context, conn *pgx.Conn, sql string, args ...any) error {
	err := optional(ctx, conn, func() error {
		_, err := run(ctx, conn, sql, args...)
		return err
	})
	if errors.Is(err, ErrNoStore) {
		return nil
	}
	return err
}

// Read is the checkpoint of a slot, on a connection of the caller; nil: there is none.
func Read(ctx context.Context, conn *pgx.Conn, slot string) (*Checkpoint, error) {
	c, err := (&Store{slot: slot}).load(ctx, conn)
	return c, noStore(err)
}

// noStore recognises that the tables cannot be used.
func noStore(err error) error {
	if err == nil || errors.Is(err, ErrNoStore) {
		return err
	}
	switch pg.SQLState(err) {
	case pgerrcode.UndefinedTable, pgerrcode.InvalidSchemaName, pgerrcode.InsufficientPrivilege, pgerrcode.UndefinedColumn, pgerrcode.ReadOnlySQLTransaction:
		return fmt.Errorf("%w: %w", ErrNoStore, pg.Describe(err))
	}
	return err
}
