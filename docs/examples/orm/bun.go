package orm

import (
	"context"
	"database/sql"

	"github.com/uptrace/bun"

	"github.com/walpost/walpost/outbox"
)

func placeWithBun(ctx context.Context, db *bun.DB, w *outbox.Writer, id string) error {
	return db.RunInTx(ctx, nil, func(ctx context.Context, tx bun.Tx) error {
		if _, err := tx.NewInsert().Model(&Order{id}).Exec(ctx); err != nil {
			return err
		}
		return w.WriteSQL(ctx, tx, placed(id))
	})
}

func handleWithBun(handlers *outbox.Handlers[*sql.Tx], db *bun.DB) {
	outbox.On(handlers, "Placed", func(ctx context.Context, tx *sql.Tx, _ outbox.Message, order Order) error {
		_, err := db.NewInsert().Conn(tx).Model(&order).Exec(ctx)
		return err
	})
}
