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

func handleWithBun(db *bun.DB) outbox.SQLHandler {
	return func(ctx context.Context, tx *sql.Tx, m outbox.Message) error {
		_, err := db.NewInsert().Conn(tx).Model(&Order{m.AggregateID}).Exec(ctx)
		return err
	}
}
