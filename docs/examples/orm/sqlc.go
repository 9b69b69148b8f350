package orm

import (
	"context"
	"database/sql"

	"github.com/walpost/walpost/docs/examples/orm/queries"
	"github.com/walpost/walpost/outbox"
)

func placeWithSqlc(ctx context.Context, db *sql.DB, w *outbox.Writer, id string) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }()
	if err := queries.New(tx).CreateOrder(ctx, id); err != nil {
		return err
	}
	if err := w.WriteSQL(ctx, tx, placed(id)); err != nil {
		return err
	}
	return tx.Commit()
}

func handleWithSqlc(handlers *outbox.Handlers[*sql.Tx]) {
	outbox.On(handlers, "Placed", func(ctx context.Context, tx *sql.Tx, _ outbox.Message, order Order) error {
		return queries.New(tx).CreateOrder(ctx, order.ID)
	})
}
