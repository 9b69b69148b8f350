package retention

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
)

// An update or deletion without the partition key locks the parent and then every partition, so any lock that a drop
// takes can stop the application. These limits keep such a wait below a second.
const (
	// lockedStatementTimeout limits each statement while a partition is locked.
	lockedStatementTimeout = 500 * time.Millisecond
	// emptyCheckTimeout limits the time to lock an emptied partition and to check it again.
	emptyCheckTimeout = 300 * time.Millisecond
)

var (
	errStays  = errors.New("the partition has a row that must be kept")
	errYields = errors.New("dropping the partition would delay writers")
)

// dropWithRows drops a partition whose rows may all be deleted, unless a writer needs it meanwhile. Only a busy
// parent leads to another attempt, which reads the partition again because no lock is kept in between.
func (w *walk) dropWithRows(ctx context.Context) (dropped bool, err error) {
	var gone Count
	err = w.again(ctx, func() error {
		return w.attemptDrop(ctx, func(tx pgx.Tx) (err error) {
			gone, err = w.readPartition(ctx, tx)
			if pg.IsLocked(err) {
				return errYields
			}
			if err != nil || w.Plan {
				return err
			}
			return w.dropLocked(ctx, tx, gone.Rows, 0)
		})
	})
	return w.recordDrop(ctx, gone, err)
}

// dropEmptied drops a partition from which this sweep has deleted the last rows. It takes its locks in the same order
// as a writer, so it also succeeds while the application updates rows.
func (w *walk) dropEmptied(ctx context.Context, deleted int64) error {
	l := w.table.leaf
	err := w.attemptDrop(ctx, func(tx pgx.Tx) error {
		deadline := time.Now().Add(emptyCheckTimeout)
		if err := limitStatements(ctx, tx, emptyCheckTimeout); err != nil {
			return err
		}
		if _, err := tx.Exec(ctx, "lock table only "+l.Parent+", only "+l.quoted()+" in access exclusive mode"); err != nil {
			return err
		}
		if err := limitStatements(ctx, tx, time.Until(deadline)); err != nil {
			return err
		}
		var hasRows bool
		if err := tx.QueryRow(ctx, "select exists (select from only "+l.quoted()+")").Scan(&hasRows); err != nil {
			return err
		}
		if err := limitStatements(ctx, tx, emptyCheckTimeout); err != nil {
			return err
		}
		if hasRows {
			return errStays
		}
		return w.dropLocked(ctx, tx, 0, l.Deleted+deleted)
	})
	_, err = w.recordDrop(ctx, Count{}, err)
	return err
}

// attemptDrop runs the transaction of one attempt, unless a reader needs the rows.
func (w *walk) attemptDrop(ctx context.Context, attempt func(pgx.Tx) error) error {
	if err := w.yieldToReaders(ctx); err != nil {
		return err
	}
	w.ledger.begin()
	return w.table.work(false).Do(ctx, w.Conn, attempt)
}

// recordDrop adds a successful drop to the result. After one that gave up its locks, it lets the writers catch up.
func (w *walk) recordDrop(ctx context.Context, gone Count, outcome error) (dropped bool, err error) {
	switch {
	case errors.Is(outcome, errStays):
		return false, nil
	case errors.Is(outcome, errYields), pg.IsLocked(outcome), pg.SQLState(outcome) == pgerrcode.QueryCanceled:
		return false, w.pause(ctx, lockPause)
	case outcome != nil:
		return false, outcome
	}
	if !w.Plan {
		w.ledger.committed()
	}
	w.result.Deleted.plus(gone)
	w.result.Dropped = append(w.result.Dropped, w.table.leaf.Schema+"."+w.table.leaf.Name)
	return true, nil
}

// limitStatements sets the transaction's statement timeout. Unlike set_config, SET takes no snapshot before the lock.
func limitStatements(ctx context.Context, tx pgx.Tx, timeout time.Duration) error {
	_, err := tx.Exec(ctx, fmt.Sprintf("set local statement_timeout = %d", max(timeout.Milliseconds(), 1)))
	return err
}

const blocksSQL = `select pg_relation_size($1::text::regclass) / current_setting('block_size')::int`

// readPartition locks the partition against writes, and adds its rows to the ledger. It checks for waiting writers
// between spans, so their wait does not depend on the partition's size.
func (w *walk) readPartition(ctx context.Context, tx pgx.Tx) (gone Count, err error) {
	t := &w.table
	if !w.Plan {
		if err := limitStatements(ctx, tx, lockedStatementTimeout); err != nil {
			return gone, err
		}
		if _, err := tx.Exec(ctx, "lock table only "+t.leaf.quoted()+" in exclusive mode"); err != nil {
			return gone, err
		}
	}
	var blocks int64 // the partition may have grown since it was listed
	if err := tx.QueryRow(ctx, blocksSQL, t.leaf.quoted()).Scan(&blocks); err != nil {
		return gone, err
	}
	sql := fmt.Sprintf("select %s, coalesce(%s, now()), %s, %s from %s",
		t.id(), t.Written, w.rule.fate(t), w.rule.unpublished(), t.rows(w.blockCondition()))
	for block := int64(0); ; block += spanBlocks {
		if err := w.yieldToWriters(ctx, tx); err != nil || block >= blocks {
			return gone, err
		}
		var id, fate string
		var written time.Time
		var unpublished []bool
		rows, _ := tx.Query(ctx, sql, w.at.cutoff, firstTID(block), firstTID(block+spanBlocks)) // ForEachRow returns the error
		_, err := pgx.ForEachRow(rows, []any{&id, &written, &fate, &unpublished}, func() error {
			if fate != deletable {
				return errStays
			}
			gone.plus(Count{1, written, written})
			w.ledger.add([]byte(id), written, unpublished)
			return nil
		})
		if err != nil {
			return gone, err
		}
	}
}

// waitingSQL reports whether anything but a vacuum or similar maintenance waits for a partition.
const waitingSQL = `
select exists (select from pg_locks
                where relation = $1::text::regclass and not granted and mode <> 'ShareUpdateExclusiveLock'
                  and database = (select oid from pg_database where datname = current_database()))`

// yieldToWriters returns errYields if a writer waits for the partition.
func (w *walk) yieldToWriters(ctx context.Context, tx pgx.Tx) error {
	var waits bool
	err := tx.QueryRow(ctx, waitingSQL, w.table.leaf.quoted()).Scan(&waits)
	if waits {
		return errYields
	}
	return err
}

const deletedSQL = `select coalesce(pg_stat_get_tuples_deleted($1::regclass), 0)`

// dropLocked saves the ledger and drops the locked partition with its rows. minDeleted is a lower bound for the
// partition's count of deleted rows: the statistics do not yet include this session's latest deletions.
func (w *walk) dropLocked(ctx context.Context, tx pgx.Tx, rows, minDeleted int64) error {
	name := w.table.leaf.quoted()
	var deleted int64
	if err := pg.InquireRow(ctx, w.Conn, deletedSQL, name).Scan(&deleted); err != nil {
		return err
	}
	w.ledger.dropped(rows, max(deleted, minDeleted))
	if err := w.ledger.save(ctx, tx); err != nil {
		return err
	}
	if err := checkpoint.NoteDropped(ctx, tx, w.ledger.table, name); err != nil {
		return err
	}
	// The savepoint keeps the partition locked after a failure, to show whether a writer waits for it.
	err := pgx.BeginFunc(ctx, tx, func(savepoint pgx.Tx) error {
		_, err := savepoint.Exec(ctx, "drop table "+name)
		return err
	})
	if err != nil {
		return cmp.Or(w.yieldToWriters(ctx, tx), err)
	}
	live, err := w.askWhileLocked(ctx, tx)
	if err != nil {
		return err
	}
	return w.checkReaders(ctx, live)
}

// askWhileLocked calls Ask, which may wait for another process, and rolls the transaction back if that takes too long.
func (w *walk) askWhileLocked(ctx context.Context, tx pgx.Tx) (Live, error) {
	answer := make(chan Live)
	go func() { answer <- w.ask() }()
	select {
	case live := <-answer:
		return live, nil
	case <-time.After(lockTimeout):
		err := tx.Rollback(ctx)
		return <-answer, cmp.Or(err, errYields)
	}
}
