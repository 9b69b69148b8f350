package retention

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// dropRig has one expired partition, day_2, and a session of the application.
type dropRig struct {
	*place
	app, observer *pgx.Conn
	s             *Sweeper
	table         Table
}

func newDropRig(t *testing.T, rows int) *dropRig {
	p := newPlace(t, 0)
	p.partitioned(2)
	p.exec("alter table day_2 set (fillfactor = 10, autovacuum_enabled = off)")
	p.old("order", rows)
	p.published()
	return &dropRig{p, testkit.Connect(t, p.dsn), testkit.Connect(t, p.dsn), p.sweeper(false), p.tables()[0]}
}

func (r *dropRig) holds(condition string, args ...any) (holds bool) {
	if err := r.observer.QueryRow(r.t.Context(), "select "+condition, args...).Scan(&holds); err != nil {
		r.t.Error(err)
	}
	return holds
}

func (r *dropRig) isLocked() bool {
	return r.holds(`exists (select from pg_locks where pid = $1 and locktype = 'relation'
		and mode in ('ExclusiveLock', 'AccessExclusiveLock'))`, r.conn.PgConn().PID())
}

// onPauses lets the application run one script at each of the first pauses. No pause may keep a lock.
func (r *dropRig) onPauses(scripts ...string) {
	r.s.pause = func(context.Context, time.Duration) error {
		if r.isLocked() {
			r.t.Error("cleanup pauses with a lock")
		}
		if len(scripts) > 0 {
			testkit.ExecOn(r.t, r.app, scripts[0])
			scripts = scripts[1:]
		}
		return nil
	}
}

func (r *dropRig) expectSweep(deleted int64, dropped bool) {
	r.t.Helper()
	results, err := r.s.Sweep(r.t.Context(), []Table{r.table})
	must.OK(r.t, err)
	got := results[0]
	if got.Deleted.Rows != deleted || slices.Contains(got.Dropped, "public.day_2") != dropped ||
		r.holds("to_regclass('day_2') is null") != dropped {
		r.t.Errorf("got %+v, want %d rows deleted, and dropped %t", got, deleted, dropped)
	}
}

// TestDropYieldsToAWriter uses a condition that counts the rows read, and delays the first until a writer waits.
func TestDropYieldsToAWriter(t *testing.T) {
	t.Parallel()
	r := newDropRig(t, 2000) // three spans
	r.exec(`create sequence reads;
		create function count_read() returns boolean language plpgsql as $$ begin
		  if nextval('public.reads') = 1 then
		    while not exists (select from pg_locks where relation = 'public.day_2'::regclass and not granted) loop
		      perform pg_sleep(0.005);
		    end loop;
		  end if;
		  return true;
		end $$`)
	r.table.Condition = "(public.count_read())"
	written := make(chan error, 1)
	go func() {
		_, err := r.app.Exec(t.Context(), `do $$ begin
			while not (select is_called from reads) loop perform pg_sleep(0.005); end loop;
			update outbox_events set payload = null where event_id = gen_random_uuid(); end $$`)
		written <- err
	}()
	check := sync.OnceFunc(func() {
		if r.isLocked() || r.holds("last_value >= 2000 from reads") {
			t.Fatal("the writer had to wait for the whole partition")
		}
		must.OK(t, <-written)
	})
	r.s.pause = func(context.Context, time.Duration) error {
		check()
		return nil
	}
	r.expectSweep(2000, true)
	// The server's count of deletions is gone with the partition. A remainder would hide another program's deletions.
	if !r.holds("sum(events) = 2000 and sum(counted) = 0 from walpost.cleaned") {
		t.Error("the ledger does not add up")
	}
}

func TestDropDeletesNoRowOfAnInsertOnlyTable(t *testing.T) {
	t.Parallel()
	r := newDropRig(t, 2000)
	r.exec(`create function refuse() returns trigger language plpgsql as $$ begin raise 'deleted row by row'; end $$;
		create trigger refuse before delete on day_2 execute function refuse()`)
	testkit.ExecOn(t, r.app, "begin; insert into outbox_events (created_at) values (now())")
	r.onPauses("commit")
	r.expectSweep(2000, true)
}

func TestDropOfAnEmptiedPartition(t *testing.T) {
	t.Parallel()
	const update = "begin; update outbox_events set payload = null where event_id = gen_random_uuid()"
	t.Run("waits for a later cleanup", func(t *testing.T) {
		t.Parallel()
		r := newDropRig(t, 5)
		testkit.ExecOn(t, r.app, update)
		r.onPauses()
		r.expectSweep(5, false)
		testkit.ExecOn(t, r.app, "commit")
		r.expectSweep(0, true)
	})
	t.Run("keeps a late row", func(t *testing.T) {
		t.Parallel()
		r := newDropRig(t, 5)
		testkit.ExecOn(t, r.app, update)
		r.onPauses("insert into outbox_events (created_at) values (now() - interval '2 days')", "commit")
		r.expectSweep(5, false)
	})
}

func TestDropKeepsNoLockForASlowRelay(t *testing.T) {
	t.Parallel()
	r := newDropRig(t, 5)
	r.s.Ask = func() Live {
		testkit.Await(t, "the release of the locks", func() bool { return !r.isLocked() })
		return Live{}
	}
	r.expectSweep(5, false)
}
