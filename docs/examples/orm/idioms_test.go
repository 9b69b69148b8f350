package orm

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"gorm.io/gorm"
	"gorm.io/gorm/clause"

	"github.com/walpost/walpost/outbox"
)

// idiom is a function of a service, which runs once in a request and once in a handler.
type idiom[DB any] struct {
	run func(context.Context, DB) error
	// cause is part of the parked event's error. If it is empty, the handler must give the request's rows.
	cause string
}

const endsTransaction = "a handler must not commit or roll back"

var errUndo = errors.New("undo this part")

func insert(ctx context.Context, tx pgx.Tx, id string) error {
	_, err := tx.Exec(ctx, "insert into orders values ($1)", id)
	return err
}

// expected returns nil if err is the one that the idiom provokes.
func expected(err, want error) error {
	if errors.Is(err, want) {
		return nil
	}
	return fmt.Errorf("got %w, want %w", err, want)
}

// pgxIdioms get the transaction that the request has begun and will commit.
var pgxIdioms = map[string]idiom[pgx.Tx]{
	"nested Begin with a deferred Rollback": {run: func(ctx context.Context, tx pgx.Tx) error {
		nested := must(tx.Begin(ctx))
		defer func() { _ = nested.Rollback(ctx) }()
		return errors.Join(insert(ctx, nested, "a"), nested.Commit(ctx), insert(ctx, tx, "b"))
	}},
	"nested Begin that is rolled back": {run: func(ctx context.Context, tx pgx.Tx) error {
		nested := must(tx.Begin(ctx))
		return errors.Join(insert(ctx, nested, "a"), nested.Rollback(ctx), insert(ctx, tx, "b"))
	}},
	"BeginFunc in BeginFunc": {run: func(ctx context.Context, tx pgx.Tx) error {
		return pgx.BeginFunc(ctx, tx, func(tx pgx.Tx) error {
			err := pgx.BeginFunc(ctx, tx, func(tx pgx.Tx) error { return errors.Join(insert(ctx, tx, "a"), errUndo) })
			return errors.Join(expected(err, errUndo), insert(ctx, tx, "b"))
		})
	}},
	"a duplicate key in a savepoint": {run: func(ctx context.Context, tx pgx.Tx) error {
		must(tx.Exec(ctx, "insert into orders values ('a'); savepoint attempt"))
		if insert(ctx, tx, "a") != nil {
			must(tx.Exec(ctx, "rollback to savepoint attempt"))
		}
		return insert(ctx, tx, "b")
	}},
	"a batch and CopyFrom": {run: func(ctx context.Context, tx pgx.Tx) error {
		var batch pgx.Batch
		batch.Queue("insert into orders values ('a')")
		must(tx.CopyFrom(ctx, pgx.Identifier{"orders"}, []string{"id"}, pgx.CopyFromRows([][]any{{"b"}})))
		return tx.SendBatch(ctx, &batch).Close()
	}},
	"a tenant in SET LOCAL": {run: func(ctx context.Context, tx pgx.Tx) error {
		_, err := tx.Exec(ctx, "set local app.tenant = 'north'; insert into orders values (current_setting('app.tenant'))")
		return err
	}},
	"a search path in SET LOCAL": {run: func(ctx context.Context, tx pgx.Tx) error {
		_, err := tx.Exec(ctx, "set local search_path = pg_catalog; insert into public.orders values (current_schema)")
		return err
	}},
	"Commit": {cause: endsTransaction, run: func(ctx context.Context, tx pgx.Tx) error {
		defer func() { _ = tx.Rollback(ctx) }()
		return errors.Join(insert(ctx, tx, "a"), tx.Commit(ctx))
	}},
}

// hookedOrder is a row whose hooks write further rows, or refuse it.
type hookedOrder struct{ ID string }

func (hookedOrder) TableName() string { return "orders" }

func (o *hookedOrder) BeforeCreate(tx *gorm.DB) error {
	return tx.Create(&Order{"before " + o.ID}).Error
}

func (o *hookedOrder) AfterCreate(tx *gorm.DB) error {
	if o.ID == "refused" {
		return errUndo
	}
	return tx.Create(&Order{"after " + o.ID}).Error
}

// gormIdioms get the request's *gorm.DB, which has no transaction.
var gormIdioms = map[string]idiom[*gorm.DB]{
	"Transaction": {run: func(_ context.Context, db *gorm.DB) error {
		return db.Transaction(func(tx *gorm.DB) error { return tx.Create(&Order{"a"}).Error })
	}},
	"Transaction that fails": {run: func(_ context.Context, db *gorm.DB) error {
		err := db.Transaction(func(tx *gorm.DB) error { return errors.Join(tx.Create(&Order{"a"}).Error, errUndo) })
		return errors.Join(expected(err, errUndo), db.Create(&Order{"b"}).Error)
	}},
	"nested Transaction": {run: func(_ context.Context, db *gorm.DB) error {
		return db.Transaction(func(tx *gorm.DB) error {
			err := tx.Transaction(func(tx *gorm.DB) error { return errors.Join(tx.Create(&Order{"a"}).Error, errUndo) })
			return errors.Join(expected(err, errUndo), tx.Create(&Order{"b"}).Error)
		})
	}},
	"SavePoint and RollbackTo": {run: func(_ context.Context, db *gorm.DB) error {
		return db.Transaction(func(tx *gorm.DB) error {
			return errors.Join(tx.Create(&Order{"a"}).Error, tx.SavePoint("b").Error, tx.Create(&Order{"b"}).Error, tx.RollbackTo("b").Error)
		})
	}},
	"hooks": {run: func(_ context.Context, db *gorm.DB) error { return db.Create(&hookedOrder{"a"}).Error }},
	"a hook that refuses, in Transaction": {run: func(_ context.Context, db *gorm.DB) error {
		err := db.Transaction(func(tx *gorm.DB) error { return tx.Create(&hookedOrder{"refused"}).Error })
		return errors.Join(expected(err, errUndo), db.Create(&Order{"b"}).Error)
	}},
	"a hook that refuses, in a session that prepares": {run: func(_ context.Context, db *gorm.DB) error {
		db = db.Session(&gorm.Session{PrepareStmt: true})
		return errors.Join(expected(db.Create(&hookedOrder{"refused"}).Error, errUndo), db.Create(&Order{"b"}).Error)
	}},
	"a hook that refuses": {run: func(_ context.Context, db *gorm.DB) error {
		return errors.Join(expected(db.Create(&hookedOrder{"refused"}).Error, errUndo), db.Create(&Order{"b"}).Error)
	}},
	"CreateInBatches and OnConflict": {run: func(_ context.Context, db *gorm.DB) error {
		return db.Clauses(clause.OnConflict{DoNothing: true}).CreateInBatches([]Order{{"a"}, {"b"}, {"a"}}, 1).Error
	}},
	"Begin and Commit without checks": {cause: endsTransaction, run: func(_ context.Context, db *gorm.DB) error {
		tx := db.Begin()
		tx.Create(&Order{"a"})
		tx.Commit()
		return nil
	}},
	"Begin and Commit": {cause: gorm.ErrInvalidTransaction.Error(), run: func(_ context.Context, db *gorm.DB) error {
		tx := db.Begin()
		if tx.Error != nil {
			return tx.Error
		}
		return errors.Join(tx.Create(&Order{"a"}).Error, tx.Commit().Error)
	}},
	"Begin and Rollback": {cause: endsTransaction, run: func(_ context.Context, db *gorm.DB) error {
		tx := db.Begin()
		tx.Create(&Order{"a"})
		tx.Rollback()
		return db.Create(&Order{"b"}).Error
	}},
	"a duplicate key that is caught": {run: func(_ context.Context, db *gorm.DB) error {
		db.Create(&Order{"a"})
		if db.Create(&Order{"a"}).Error == nil {
			return errors.New("the key is not unique")
		}
		return db.Create(&Order{"b"}).Error
	}},
}

func idiomOptions() outbox.ConsumerOptions {
	return outbox.ConsumerOptions{Name: uuid.NewString(), BackoffMin: 1, Log: slog.New(slog.DiscardHandler)}
}

func TestPgxIdioms(t *testing.T) {
	r, ctx := newRig(t), t.Context()
	pool := must(pgxpool.New(ctx, os.Getenv("DATABASE_URL")))
	defer pool.Close()
	for name, idiom := range pgxIdioms {
		t.Run(name, func(t *testing.T) {
			tx := must(pool.Begin(ctx))
			requireError(t, idiom.run(ctx, tx), nil)
			if err := tx.Commit(ctx); !errors.Is(err, pgx.ErrTxClosed) {
				requireError(t, err, nil)
			}
			r.compareHandler(t, idiom.cause, func(ms []outbox.Message) ([]outbox.Result, error) {
				return must(outbox.NewConsumer(pool, idiomOptions())).ProcessBatch(ctx, ms, onFirst(idiom.run))
			})
		})
	}
}

func TestGORMIdioms(t *testing.T) {
	r, ctx := newRig(t), t.Context()
	requireError(t, useSavepoints(r.gorm), nil)
	for name, idiom := range gormIdioms {
		t.Run(name, func(t *testing.T) {
			requireError(t, idiom.run(ctx, r.gorm.WithContext(ctx)), nil)
			handler := onFirst(func(ctx context.Context, tx *sql.Tx) error { return idiom.run(ctx, joinGORM(ctx, r.gorm, tx)) })
			r.compareHandler(t, idiom.cause, func(ms []outbox.Message) ([]outbox.Result, error) {
				return must(outbox.NewSQLConsumer(must(r.gorm.DB()), idiomOptions())).ProcessBatchSQL(ctx, ms, handler)
			})
		})
	}
}

// onFirst returns a handler that runs the function for the record at offset 0, and does nothing for others.
func onFirst[Tx any](run func(context.Context, Tx) error) func(context.Context, Tx, outbox.Message) error {
	return func(ctx context.Context, tx Tx, m outbox.Message) error {
		if m.Offset > 0 {
			return nil
		}
		return run(ctx, tx)
	}
}

// compareHandler takes the rows that the request has left, and compares those of the handler, alone and in a batch.
func (r *rig) compareHandler(t *testing.T, cause string, process func([]outbox.Message) ([]outbox.Result, error)) {
	want, wantOutcome := r.takeOrders(t), outbox.Applied
	if len(want) == 0 {
		t.Fatal("the request has written nothing")
	}
	if cause != "" {
		want, wantOutcome = nil, outbox.Parked
	}
	for _, size := range []int{1, 2} {
		ms := make([]outbox.Message, size)
		for i := range ms {
			ms[i] = outbox.Message{ID: uuid.New(), Record: outbox.Record{Offset: int64(i)}}
		}
		result := must(process(ms))[0]
		got := r.takeOrders(t)
		if !slices.Equal(got, want) || result.Outcome != wantOutcome || !strings.Contains(fmt.Sprint(result.Err), cause) {
			t.Errorf("in a batch of %d: %s with the rows %q and the error %v; want %s with %q", size, result.Outcome, got, result.Err, wantOutcome, want)
		}
	}
}

// takeOrders deletes the orders, and returns their ids.
func (r *rig) takeOrders(t *testing.T) (ids []string) {
	requireError(t, r.gorm.Raw("delete from orders returning id").Scan(&ids).Error, nil)
	slices.Sort(ids)
	return ids
}
