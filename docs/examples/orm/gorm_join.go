package orm

import (
	"context"
	"database/sql"
	"errors"

	"gorm.io/gorm"
)

// joinGORM returns a session that runs in a handler's transaction, and behaves like a request's.
func joinGORM(ctx context.Context, db *gorm.DB, tx *sql.Tx) *gorm.DB {
	session := db.WithContext(ctx)
	session.ConnPool = joinedPool{tx}
	session.Statement.ConnPool = session.ConnPool
	return session
}

// joinedPool begins savepoints instead of transactions. It must remain a gorm.Tx, or prepared statements would use the pool.
type joinedPool struct{ *sql.Tx }

func (p joinedPool) BeginTx(ctx context.Context, options *sql.TxOptions) (gorm.ConnPool, error) {
	if options != nil && options.Isolation > sql.LevelReadCommitted {
		return p, errors.New("a handler cannot choose an isolation level: set the consumer's")
	}
	_, err := p.ExecContext(ctx, "savepoint gorm")
	return &savepoint{Tx: p.Tx, ctx: ctx}, err
}

// savepoint is a transaction of GORM within the handler's.
type savepoint struct {
	*sql.Tx
	ctx   context.Context
	ended bool
}

func (s *savepoint) Commit() error { return s.end("release savepoint gorm") }

func (s *savepoint) Rollback() error {
	return s.end("rollback to savepoint gorm; release savepoint gorm")
}

func (s *savepoint) end(statement string) error {
	if s.ended { // as after a deferred Rollback
		return sql.ErrTxDone
	}
	s.ended = true
	_, err := s.ExecContext(context.WithoutCancel(s.ctx), statement)
	return err
}
