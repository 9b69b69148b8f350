package orm

import (
	"context"
	"database/sql"

	"github.com/jmoiron/sqlx"

	"github.com/walpost/walpost/outbox"
)

func placeWithSqlx(ctx context.Context, db *sqlx.DB, w *outbox.Writer, id string) error {
	tx, err := db.BeginTxx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }()
	if _, err := tx.NamedExecContext(ctx, "insert into orders (id) values (:id)", Order{id}); err != nil {
		return err
	}
	if err := w.WriteSQL(ctx, tx, placed(id)); err != nil {
		return err
	}
	return tx.Commit()
}

func handleWithSqlx(handlers *outbox.Handlers[*sql.Tx], db *sqlx.DB) {
	outbox.On(handlers, "Placed", func(ctx context.Context, tx *sql.Tx, _ outbox.Message, order Order) error {
		query, args, err := db.BindNamed("insert into orders (id) values (:id)", order)
		if err != nil {
			return err
		}
		_, err = tx.ExecContext(ctx, query, args...)
		return err
	})
}
