package routine

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/walpost/walpost/internal/testkit/must"
)

const (
	writers    = 2
	writePause = 150 * time.Millisecond
	// expiredTime is SQL for the time of a row that has already expired. A partitioned outbox has it in the default partition.
	expiredTime = `now() - interval '60 days'`
	// keptAge is SQL for the age up to which the judge requires that rows stay.
	keptAge = `interval '22 days'`
)

// applicationSQL creates the application, given the set-up's insert. Each call of emit raises the version of one writer's
// orders and writes an event for each, so orders says which events are committed, even after a lost connection.
// Writer 0 is for the operations.
const applicationSQL = `
set role shop_owner;
create table orders (id integer primary key, writer integer not null, version integer not null default 0, kept integer not null default 0);
insert into orders (id, writer) select n, case when n <= 4 then 1 + n %% 2 else 0 end from generate_series(1, 24) n;
grant select, update on orders to shop_app;
create function emit(written_at timestamptz, by_writer integer default 0) returns void language plpgsql as $$
begin
  with changed as (
    update orders set version = version + 1, kept = kept + (written_at > now() - ` + keptAge + `)::integer where writer = by_writer
    returning id, version, jsonb_build_object('order', id, 'version', version) as payload, written_at as at)
  %s;
end $$`

// load is the application at work. Most of its rows are backdated beyond the retention, so cleanup always has work.
type load struct {
	commits [writers]atomic.Int64
	stop    func() // returns after the last transaction
}

// startLoad starts the writers, which stop with the test at the latest. A failed write fails the test unless mayFail is set.
func startLoad(t *testing.T, in *installation, mayFail bool) *load {
	pool, err := pgxpool.New(t.Context(), in.dsnOf("shop_app"))
	must.OK(t, err)
	l := &load{}
	done := make(chan struct{})
	var running sync.WaitGroup
	l.stop = sync.OnceFunc(func() {
		close(done)
		running.Wait()
		pool.Close()
	})
	t.Cleanup(l.stop)
	for writer := range writers {
		running.Go(func() {
			for {
				if err := l.write(t.Context(), pool, writer); err != nil && !mayFail && t.Context().Err() == nil {
					t.Errorf("the application cannot write: %v", err)
					return
				}
				select {
				case <-done:
					return
				case <-time.After(writePause):
				}
			}
		})
	}
	return l
}

// write commits one transaction of a writer. The rows of every tenth are not backdated.
func (l *load) write(ctx context.Context, pool *pgxpool.Pool, writer int) error {
	at := expiredTime
	if l.commits[writer].Load()%10 == 0 {
		at = "now()"
	}
	_, err := pool.Exec(ctx, "select emit("+at+", $1)", writer+1)
	if err == nil {
		l.commits[writer].Add(1)
	}
	return err
}

// awaitCommits waits until each writer has committed a transaction that began after the call.
func (l *load) awaitCommits(t *testing.T) {
	t.Helper()
	var before [writers]int64
	for writer := range writers {
		before[writer] = l.commits[writer].Load()
	}
	await(t, "the application's commits", func(context.Context) error {
		for writer := range writers {
			if l.commits[writer].Load() < before[writer]+2 {
				return fmt.Errorf("writer %d is blocked", writer+1)
			}
		}
		return nil
	})
}
