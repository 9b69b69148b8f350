package orm

import (
	"database/sql"
	"testing"

	"github.com/google/uuid"

	"github.com/walpost/walpost/outbox"
)

// TestHandlers checks that each handler works in the consumer's transaction, on its library's usual driver.
func TestHandlers(t *testing.T) {
	r := newRig(t)
	type handlers = outbox.Handlers[*sql.Tx]
	for name, library := range map[string]struct {
		db       *sql.DB
		register func(*handlers)
	}{
		"gorm":     {must(r.gorm.DB()), func(h *handlers) { requireError(t, handleWithGORM(h, r.gorm), nil) }},
		"prepared": {must(r.prepared.DB()), func(h *handlers) { requireError(t, handleWithGORM(h, r.prepared), nil) }},
		"bun":      {r.bun.DB, func(h *handlers) { handleWithBun(h, r.bun) }},
		"ent":      {r.db, handleWithEnt},
		"sqlx":     {r.sqlx.DB, func(h *handlers) { handleWithSqlx(h, r.sqlx) }},
		"sqlc":     {r.db, handleWithSqlc},
	} {
		t.Run(name, func(t *testing.T) {
			ctx := t.Context()
			var h handlers
			library.register(&h)
			m := outbox.Message{
				ID: must(uuid.NewV7()), AggregateType: "order", AggregateID: name, Version: 1, Type: "Placed", SchemaVersion: 1,
				Record: outbox.Record{Topic: "orders", Key: []byte(name), Value: []byte(`{"ID": "` + name + `"}`)},
			}
			tx := must(library.db.BeginTx(ctx, nil))
			requireError(t, h.Handle(ctx, tx, m), nil)
			requireError(t, tx.Rollback(), nil)
			r.requireRows(t, 0, "orders where id = $1", name)

			consumer := must(outbox.NewSQLConsumer(library.db, outbox.ConsumerOptions{Name: name, Handlers: &h}))
			for _, want := range []outbox.Outcome{outbox.Applied, outbox.Duplicate} {
				if got, err := consumer.ProcessSQL(ctx, m, h.Handle); err != nil || got.Outcome != want {
					t.Fatalf("got %+v, %v, want %v", got, err, want)
				}
			}
			r.requireRows(t, 1, "orders where id = $1", name)
		})
	}
}
