package orm

import (
	"context"
	"database/sql"

	"entgo.io/ent/dialect"
	entsql "entgo.io/ent/dialect/sql"

	"github.com/walpost/walpost/docs/examples/orm/ent"
	"github.com/walpost/walpost/outbox"
)

func placeWithEnt(ctx context.Context, client *ent.Client, w *outbox.Writer, id string) error {
	tx, err := client.Tx(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }()
	if err := tx.Order.Create().SetID(id).Exec(ctx); err != nil {
		return err
	}
	if err := w.WriteSQL(ctx, tx, placed(id)); err != nil {
		return err
	}
	return tx.Commit()
}

func handleWithEnt(handlers *outbox.Handlers[*sql.Tx]) {
	outbox.On(handlers, "Placed", func(ctx context.Context, tx *sql.Tx, _ outbox.Message, order Order) error {
		driver := entsql.NewDriver(dialect.Postgres, entsql.Conn{ExecQuerier: tx})
		client := ent.NewClient(ent.Driver(joined{driver}))
		return client.Order.Create().SetID(order.ID).Exec(ctx)
	})
}

// joined keeps ent from beginning a transaction of its own, as it does for updates and edges.
type joined struct{ dialect.Driver }

func (d joined) Tx(context.Context) (dialect.Tx, error) {
	return dialect.NopTx(d), nil
}
