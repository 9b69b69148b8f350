package outbox

import (
	"context"
	"database/sql"
)

// SQLHandler is Handler for database/sql. GORM, Bun, ent, sqlx and sqlc can all bind to its transaction.
type SQLHandler func(ctx context.Context, tx *sql.Tx, m Message) error

// NewSQLConsumer returns a consumer on database/sql, with a driver such as pgx's or lib/pq. Pass handlers to its
// methods whose names end in SQL. It checks the options, and does not connect.
func NewSQLConsumer(db *sql.DB, o ConsumerOptions) (*Consumer, error) {
	if db == nil {
		return nil, o.invalid("the database is nil", "pass the result of sql.Open")
	}
	switch o.SQLIsolation {
	case sql.LevelDefault, sql.LevelReadCommitted, sql.LevelRepeatableRead, sql.LevelSerializable:
		return newConsumer(sqlDatabase{db, o.SQLIsolation}, nil, o)
	}
	return nil, o.invalid("unsupported isolation level "+o.SQLIsolation.String(), "use read committed, repeatable read or serializable")
}

// ProcessSQL is Process for a consumer from NewSQLConsumer.
func (c *Consumer) ProcessSQL(ctx context.Context, m Message, h SQLHandler) (Result, error) {
	return c.process(ctx, m, h)
}

// ProcessBatchSQL is ProcessBatch for a consumer from NewSQLConsumer.
func (c *Consumer) ProcessBatchSQL(ctx context.Context, ms []Message, h SQLHandler) ([]Result, error) {
	return c.processBatch(ctx, ms, h)
}

// ProcessTxSQL is ProcessTx for a consumer from NewSQLConsumer.
func (c *Consumer) ProcessTxSQL(ctx context.Context, tx *sql.Tx, m Message, h SQLHandler) (Result, error) {
	if tx == nil {
		return c.processTx(ctx, nil, m, h)
	}
	return c.processTx(ctx, &sqlTransaction{tx: tx}, m, probedHandler{h})
}

// probedHandler is an SQLHandler in the caller's transaction. It reports a failed statement that the handler has
// ignored, because not every driver's Commit does.
type probedHandler struct{ SQLHandler }

func (h probedHandler) call(ctx context.Context, tx transaction, m Message) error {
	if err := h.SQLHandler.call(ctx, tx, m); err != nil {
		return err
	}
	return tx.exec(ctx, "select 1")
}

// RetrySQL is Retry for a consumer from NewSQLConsumer.
func (c *Consumer) RetrySQL(ctx context.Context, h SQLHandler) (ResumeReport, error) {
	return c.retry(ctx, h)
}

// ResumeSQL is Resume for a consumer from NewSQLConsumer.
func (c *Consumer) ResumeSQL(ctx context.Context, h SQLHandler, f ParkedFilter) (ResumeReport, error) {
	return c.resume(ctx, h, f)
}

func (h SQLHandler) check(c *Consumer) error {
	if h == nil {
		return c.nilHandlerError()
	}
	if _, ok := c.db.(sqlDatabase); !ok {
		return c.opt.invalid("a consumer on pgx cannot run an SQLHandler", "create the consumer with NewSQLConsumer")
	}
	return nil
}

func (h SQLHandler) call(ctx context.Context, tx transaction, m Message) error {
	return h(ctx, tx.(*sqlTransaction).tx, m)
}
