package tablescan

import (
	"context"
	"fmt"
	"time"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/pg"
)

// A snapshot has a lock on its tables for as long as it is read, and that lasts while Kafka is away. A migration waits for
// this lock, and each insert of the application waits behind the migration. So the snapshot gives way: it ends, and is taken
// again later. It does not give way to a migration alone, which may be a TRUNCATE of rows that are not published yet.

// giveWayInterval is how often it is looked whether inserts wait. The snapshot ends when two looks in a row say so.
const giveWayInterval = 2 * time.Second

// queuedSQL finds a session that waits for a table which the given one has locked, and behind which a writer waits.
const queuedSQL = `
with locks as materialized (select pid, database, relation, mode, granted from pg_locks where locktype = 'relation')
select queued.pid from locks ours join locks queued using (database, relation) join locks writer using (database, relation)
 where ours.pid = %d and ours.granted and not queued.granted and queued.mode = 'AccessExclusiveLock'
   and not writer.granted and writer.mode = 'RowExclusiveLock' limit 1`

// watchWriters makes the snapshot give way, until it is closed.
func (s *Snapshot) watchWriters(ctx context.Context) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	done, reader := make(chan struct{}), pg.BackendPID(s.conn)
	s.endWatch = func() {
		cancel()
		<-done
	}
	go func() {
		defer close(done)
		for before := ""; retry.Wait(ctx, giveWayInterval) == nil; {
			queued := s.askRepl(ctx, fmt.Sprintf(queuedSQL, reader))
			if queued != "" && before != "" && s.askRepl(ctx, fmt.Sprintf("select pg_terminate_backend(%d)", reader)) == "t" {
				s.opt.GaveWay(queued)
				return
			}
			before = queued
		}
	}()
}

// askRepl gives the one value of a query, on the connection that does not read the rows; empty: there is none, or it has failed.
func (s *Snapshot) askRepl(ctx context.Context, sql string) string {
	s.replMu.Lock()
	defer s.replMu.Unlock()
	results, err := s.repl.Exec(ctx, sql).ReadAll()
	if err != nil || len(results) != 1 || len(results[0].Rows) != 1 || len(results[0].Rows[0]) != 1 {
		return ""
	}
	return string(results[0].Rows[0][0])
}
