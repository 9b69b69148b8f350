package orm

import (
	"context"
	"database/sql/driver"
	"errors"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/uptrace/bun"
	"github.com/uptrace/bun/dialect/pgdialect"
	"gorm.io/gorm"

	"github.com/walpost/walpost/docs/examples/orm/ent"
	"github.com/walpost/walpost/outbox"
)

type transaction interface {
	outbox.Queryer
	driver.Tx
}

// The decorators hide the type of what they wrap.
type (
	decoratedPool struct{ outbox.Queryer }
	decoratedTx   struct{ transaction }
)

func TestWriteSQL(t *testing.T) {
	r := newRig(t)
	bunOnPgx := bun.NewDB(r.db, pgdialect.New())
	for name, library := range map[string]struct {
		pool  outbox.Queryer
		begin func() transaction
	}{
		"GORM":          {r.gorm.ConnPool, func() transaction { return r.gorm.Begin().Statement.ConnPool.(transaction) }},
		"GORM prepared": {r.prepared.ConnPool, func() transaction { return r.prepared.Begin().Statement.ConnPool.(transaction) }},
		"Bun":           {r.bun, func() transaction { return must(r.bun.Begin()) }},
		"Bun on pgx":    {bunOnPgx, func() transaction { return must(bunOnPgx.Begin()) }},
		"Bun's driver":  {r.bun.DB, func() transaction { return must(r.bun.DB.Begin()) }},
		"ent":           {r.ent, func() transaction { return must(r.ent.Tx(t.Context())) }},
		"sqlx":          {r.sqlx, func() transaction { return r.sqlx.MustBegin() }},
	} {
		t.Run(name, func(t *testing.T) { r.checkWrites(t, library.pool, library.begin) })
		t.Run(name+" decorated", func(t *testing.T) {
			r.checkWrites(t, decoratedPool{library.pool}, func() transaction { return decoratedTx{library.begin()} })
		})
	}
}

func (r *rig) checkWrites(t *testing.T, pool outbox.Queryer, begin func() transaction) {
	ctx := t.Context()
	id := t.Name() + ` why? ?0 $1 '\ -- é`
	requireError(t, r.writer.WriteSQL(ctx, pool, placed(id)), outbox.ErrNoTransaction)
	_, err := outbox.NextVersionsSQL(ctx, pool, "order", id, 1)
	requireError(t, err, outbox.ErrNoTransaction)

	tx := begin()
	requireError(t, r.writer.WriteSQL(ctx, tx, placed(id)), nil)
	requireError(t, tx.Rollback(), nil)
	r.requireRows(t, 0, "outbox_events where aggregate_id = $1", id)

	tx = begin()
	events := []*outbox.Event{placed(id), placed(id)}
	for _, e := range events {
		e.Version = must(outbox.NextVersionsSQL(ctx, tx, "order", id, 2))
	}
	requireError(t, r.writer.WriteSQL(ctx, tx, events...), nil)
	binary := placed(id)
	binary.Payload = []byte{0, 0xff, '?', '\''}
	for _, o := range []outbox.WriterOptions{{Table: bytesTable, Payload: "bytea"}, {Messages: true, Payload: "bytea"}} {
		requireError(t, must(outbox.NewWriter(o)).WriteSQL(ctx, tx, binary), nil)
	}
	requireError(t, tx.Commit(), nil)
	r.requireRows(t, 2, "outbox_events where aggregate_id = $1 and payload->>'ID' = $1 and aggregate_version in (1, 3)", id)
	r.requireRows(t, 1, bytesTable+" where aggregate_id = $1 and payload = $2 and occurred_at = $3", id, binary.Payload, binary.OccurredAt)

	events[0].Version = 9
	for want, e := range map[error]*outbox.Event{outbox.ErrIDTaken: events[0], outbox.ErrVersionTaken: placed(id)} {
		tx = begin()
		requireError(t, r.writer.WriteSQL(ctx, tx, e), want)
		requireError(t, tx.Rollback(), nil)
	}
}

func TestEntHook(t *testing.T) {
	r := newRig(t)
	ctx := t.Context()
	r.ent.Order.Use(func(next ent.Mutator) ent.Mutator {
		return ent.MutateFunc(func(ctx context.Context, m ent.Mutation) (ent.Value, error) {
			if err := r.writer.WriteSQL(ctx, m.(*ent.OrderMutation), placed("hook")); err != nil {
				return nil, err
			}
			return next.Mutate(ctx, m)
		})
	})
	requireError(t, r.ent.Order.Create().SetID("hook").Exec(ctx), outbox.ErrNoTransaction)
	tx := must(r.ent.Tx(ctx))
	requireError(t, errors.Join(tx.Order.Create().SetID("hook").Exec(ctx), tx.Commit()), nil)
	r.requireRows(t, 1, "outbox_events where aggregate_id = 'hook'")
}

// TestRequireEvent lets each example commit under a guard, which refuses the usual mistakes with GORM.
func TestRequireEvent(t *testing.T) {
	r := newRig(t)
	ctx := t.Context()
	for _, statement := range must(outbox.RequireEventStatements(outbox.RequireEventOptions{Table: "orders"})) {
		must(r.db.Exec(statement))
	}
	requireError(t, placeWithGORM(ctx, r.gorm, r.writer, "gorm"), nil)
	requireError(t, placeWithBun(ctx, r.bun, r.writer, "bun"), nil)
	requireError(t, placeWithEnt(ctx, r.ent, r.writer, "ent"), nil)
	requireError(t, placeWithSqlx(ctx, r.sqlx, r.writer, "sqlx"), nil)
	requireError(t, placeWithSqlc(ctx, r.db, r.writer, "sqlc"), nil)

	const event = `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		values (gen_random_uuid(), 'order', 'lost', 'Placed', '{}', now())`
	mistakes := map[string]error{}
	mistakes["second connection"] = r.gorm.Transaction(func(tx *gorm.DB) error {
		return errors.Join(tx.Create(&Order{"lost"}).Error, r.gorm.Exec(event).Error)
	})
	autocommit := r.gorm.Session(&gorm.Session{SkipDefaultTransaction: true})
	mistakes["autocommit"] = errors.Join(autocommit.Exec(event).Error, autocommit.Create(&Order{"lost"}).Error)
	afterCommit := r.gorm.Callback().Create().After("gorm:commit_or_rollback_transaction")
	requireError(t, afterCommit.Register("event", func(db *gorm.DB) { db.Session(&gorm.Session{NewDB: true}).Exec(event) }), nil)
	mistakes["after the commit"] = r.gorm.Create(&Order{"lost"}).Error
	for name, err := range mistakes {
		if e, ok := errors.AsType[*pgconn.PgError](err); !ok || e.Code != "23000" {
			t.Errorf("%s: got %v, want SQLSTATE 23000", name, err)
		}
	}
	r.requireRows(t, 5, "orders")
}
