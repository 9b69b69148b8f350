package orm

import (
	"context"
	"database/sql"

	"gorm.io/gorm"

	"github.com/walpost/walpost/outbox"
)

func placeWithGORM(ctx context.Context, db *gorm.DB, w *outbox.Writer, id string) error {
	return db.WithContext(ctx).Transaction(func(tx *gorm.DB) error {
		if err := tx.Create(&Order{id}).Error; err != nil {
			return err
		}
		return w.WriteSQL(ctx, tx.Statement.ConnPool, placed(id))
	})
}

func handleWithGORM(handlers *outbox.Handlers[*sql.Tx], db *gorm.DB) error {
	outbox.On(handlers, "Placed", func(ctx context.Context, tx *sql.Tx, _ outbox.Message, order Order) error {
		return joinGORM(ctx, db, tx).Create(&order).Error
	})
	return useSavepoints(db)
}
