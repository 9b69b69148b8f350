package orm

import (
	"context"
	"database/sql"
	"errors"

	"gorm.io/gorm"
)

// inHandler is the key that marks a handler's session, and each of its writes that has a savepoint.
const inHandler = "walpost:in_handler"

// joinGORM returns a session that runs in a handler's transaction.
func joinGORM(ctx context.Context, db *gorm.DB, tx *sql.Tx) *gorm.DB {
	session := db.Set(inHandler, true).WithContext(ctx)
	session.Statement.ConnPool = tx
	session.DisableNestedTransaction = false // what is the outermost Transaction in a request is nested here
	return session
}

// useSavepoints gives each write of a handler a savepoint, in place of the default transaction that GORM omits within another.
// Without it, a write that a hook refuses would keep its rows if the handler caught the error. Call it once, at the start.
func useSavepoints(db *gorm.DB) error {
	const first, last = "gorm:begin_transaction", "gorm:commit_or_rollback_transaction"
	if db.SkipDefaultTransaction {
		return nil
	}
	create, update, remove := db.Callback().Create(), db.Callback().Update(), db.Callback().Delete()
	return errors.Join(
		create.Before(first).Register("walpost:begin", beginSavepoint), create.After(last).Register("walpost:end", endSavepoint),
		update.Before(first).Register("walpost:begin", beginSavepoint), update.After(last).Register("walpost:end", endSavepoint),
		remove.Before(first).Register("walpost:begin", beginSavepoint), remove.After(last).Register("walpost:end", endSavepoint),
	)
}

func beginSavepoint(db *gorm.DB) {
	if _, ok := db.Get(inHandler); ok {
		db.InstanceSet(inHandler, db.Error == nil && !db.SkipDefaultTransaction && execute(db, "savepoint gorm"))
	}
}

func endSavepoint(db *gorm.DB) {
	if began, _ := db.InstanceGet(inHandler); began != true {
		return
	}
	if db.Error == nil || execute(db, "rollback to savepoint gorm") {
		execute(db, "release savepoint gorm")
	}
}

// execute runs a statement in the write's transaction, and reports whether it has succeeded.
func execute(db *gorm.DB, statement string) bool {
	_, err := db.Statement.ConnPool.ExecContext(db.Statement.Context, statement)
	_ = db.AddError(err) // it only returns the write's errors so far
	return err == nil
}
