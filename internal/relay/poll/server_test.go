package poll_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/poll"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/proxy"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

const insertManySQL = `insert into outbox_events (event_id, aggregate_type, aggregate_id, aggregate_version, event_type, payload, occurred_at)
 select gen_random_uuid(), 'order', 'a', n, 'Changed', '{}', now() from generate_series($1::int, $2) n`

// TestTableIsWrittenAnew while its rows are read, in a database with another isolation level. With a snapshot from before that,
// the table would look empty, and the rest of the rows published.
func TestTableIsWrittenAnew(t *testing.T) {
	t.Parallel()
	dsn := database(t, 0)
	db := testkit.Connect(t, dsn)
	testkit.ExecOn(t, db, "do $$ begin execute format('alter database %I set default_transaction_isolation = %L', current_database(), 'repeatable read'); end $$")
	r := read(open(t, options(t, dsn, "one")))
	testkit.ExecOn(t, db, insertManySQL, 1, 3000) // more than one query gives
	for range 2000 {
		r.await(t)
	}
	testkit.ExecOn(t, db, "begin")
	testkit.ExecOn(t, db, "alter table outbox_events alter tx type xid8 using tx::text::xid8")
	ended := make(chan error, 1)
	go func() {
		for n := 2001; n <= 3000; n++ {
			if e, _, err := r.next(); err != nil || e.version != fmt.Sprint(n) {
				ended <- fmt.Errorf("event %d is %+v, %w", n, e, err)
				return
			}
		}
		ended <- nil
	}()
	watch := testkit.Connect(t, dsn)
	testkit.Await(t, "a query that waits for the table", func() bool {
		var waits bool
		err := watch.QueryRow(t.Context(), "select exists (select from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock')").Scan(&waits)
		return err == nil && waits
	})
	testkit.ExecOn(t, db, "commit")
	if err := testkit.Receive(t, "the other events", ended); err != nil {
		t.Error(err)
	}
}

// TestPoolerLeadsElsewhere: after a failover PgBouncer leads the same session to the new primary, which has given out fewer
// transaction ids. What is written there would look older than the cursor.
func TestPoolerLeadsElsewhere(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	primary := testkit.PrivatePostgres(t, pgserver.Options{FsyncOff: true})
	initialise(t, primary.DSN("postgres"), setup.Desired{CreateTables: true})
	standby, err := primary.Standby(t.Context(), pgserver.StandbyOptions{})
	must.OK(t, err)
	t.Cleanup(func() { _ = standby.Close() })
	line, err := proxy.New(primary.Addr())
	must.OK(t, err)
	t.Cleanup(line.Close)
	dsn := testkit.PgBouncer(t, primary.DSNVia(line.Addr(), "postgres", pgserver.Superuser, ""))
	publish := func(r *reader, version string) {
		t.Helper()
		e := r.await(t)
		if e.version != version {
			t.Fatalf("got %v, want version %s", e, version)
		}
		r.Confirm(e.position + 1)
	}
	r := read(open(t, options(t, dsn, "one")))
	must.OK(t, standby.Detach(t.Context()))
	testkit.Exec(t, primary.DSN("postgres"), "create table burnt (id integer)",
		"do $$ begin for i in 1..3000 loop begin insert into burnt values (i); exception when others then null; end; end loop; end $$") // a subtransaction has an id
	testkit.Exec(t, primary.DSN("postgres"), strings.NewReplacer("$1", "'a'", "$2", "1").Replace(insertSQL))
	publish(r, "1")

	must.OK(t, standby.Promote(t.Context()))
	line.Route(func(int) string { return standby.Addr() })
	line.Cut()
	testkit.Exec(t, standby.DSN("postgres"), strings.NewReplacer("$1", "'a'", "$2", "2").Replace(insertSQL))
	for looks := 0; ; looks++ {
		if e, ok, err := r.next(); err != nil {
			t.Logf("the session ends: %v", err)
			break
		} else if ok || looks == 20 {
			t.Fatalf("after %d looks the session goes on with the other server's ids, and has %v", looks, e)
		}
	}
	publish(read(open(t, options(t, dsn, "one"))), "2")
}

// TestClockWasAhead: the lease of an instance that was killed ends in an hour, by a clock that was set back since. The next one
// does not wait for that.
func TestClockWasAhead(t *testing.T) {
	t.Parallel()
	dsn := database(t, 0)
	open(t, options(t, dsn, "one")).Abort()
	testkit.Exec(t, dsn, "update walpost.poll_cursor set lease_until = now() + interval '1 hour'")
	conn := testkit.Connect(t, dsn)
	if c, err := checkpoint.ReadCursor(t.Context(), conn, "walpost.poll"); err != nil || c.Held {
		t.Errorf("got %+v, %v", c, err)
	}
	open(t, options(t, dsn, "two"))
}

// TestSnapshotIsRenewed where no events come for long: one that is two billion transactions old looks like that of another
// server. What was being written meanwhile is not passed over.
func TestSnapshotIsRenewed(t *testing.T) {
	t.Parallel()
	dsn := database(t, 0)
	db := testkit.Connect(t, dsn)
	var before string
	must.OK(t, db.QueryRow(t.Context(), "update walpost.poll_cursor set done_at = now() - interval '2 hours' returning done_snapshot::text").Scan(&before))
	late, err := testkit.Connect(t, dsn).Begin(t.Context())
	must.OK(t, err)
	testkit.ExecOn(t, late, insertSQL, "a", 1)
	r := read(open(t, options(t, dsn, "one")))
	testkit.Await(t, "another snapshot", func() bool {
		if e, ok, err := r.next(); ok || err != nil {
			t.Fatalf("got %v, %v", e, err)
		}
		var now string
		err := db.QueryRow(t.Context(), "select done_snapshot::text from walpost.poll_cursor").Scan(&now)
		return err == nil && now != before
	})
	must.OK(t, late.Commit(t.Context()))
	if e := r.await(t); e.version != "1" {
		t.Errorf("got %v", e)
	}
}

// TestFewMarksAtOnce: where a mark is slow, all of a backlog in one statement would take longer than the lease, again and again. And a
// look that makes the lease longer would wait for the cursor.
func TestFewMarksAtOnce(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	testkit.Exec(t, dsn, `create table outbox_events (id bigserial primary key, event_id uuid, aggregate_type text, aggregate_id text, aggregate_version bigint, event_type text,
		payload jsonb, occurred_at timestamptz, created_at timestamptz default now(), published_at timestamptz)`,
		`create function count_marks() returns trigger language plpgsql as $$ begin
			if (select count(*) from marked) > 500 then raise 'too many rows at once'; end if;
			if exists (select from walpost.poll_cursor where xmin = pg_current_xact_id()::xid) then raise 'the cursor is locked meanwhile'; end if;
			return null; end $$`,
		`create trigger few after update on outbox_events referencing new table as marked for each statement execute function count_marks()`)
	initialise(t, dsn, setup.Desired{MarkColumn: "published_at"})
	db := testkit.Connect(t, dsn)
	const rows = 1700
	testkit.ExecOn(t, db, insertManySQL, 1, rows)
	opt := options(t, dsn, "one")
	opt.Marks = "published_at"
	r := read(open(t, opt))
	var last event
	for range rows {
		last = r.await(t)
	}
	r.Confirm(last.position + 1)
	if err := r.Close(t.Context()); err != nil {
		t.Error(err)
	}
	var unmarked int
	if err := db.QueryRow(t.Context(), "select count(*) from outbox_events where published_at is null").Scan(&unmarked); err != nil || unmarked > 0 {
		t.Errorf("%d rows have no mark: %v", unmarked, err)
	}
}

// TestMarksKeepUp: published rows get their marks as fast as rows are handed over, so that a backlog does not wait for them.
func TestMarksKeepUp(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	testkit.Exec(t, dsn, `create table outbox_events (id bigserial primary key, event_id uuid, aggregate_type text, aggregate_id text, aggregate_version bigint, event_type text,
		payload jsonb, occurred_at timestamptz, created_at timestamptz default now(), published_at timestamptz)`)
	initialise(t, dsn, setup.Desired{MarkColumn: "published_at"})
	const rows = 20_000
	if _, err := testkit.Connect(t, dsn).Exec(t.Context(), insertManySQL, 1, rows); err != nil {
		t.Fatal(err)
	}
	opt := options(t, dsn, "one")
	opt.Marks, opt.ConfirmInterval = "published_at", time.Hour // no other session marks them meanwhile
	r := read(open(t, opt))
	for n := range rows {
		e, ok, err := r.next()
		if err != nil || !ok {
			t.Fatalf("after %d events: none, %v", n, err)
		}
		r.Confirm(e.position + 1)
	}
}

// TestWaitingSince: where no column tells when a row was written, the cursor tells since when the relay has had it. The relay
// counts from then, too, and says that the row may wait for longer.
func TestWaitingSince(t *testing.T) {
	t.Parallel()
	for _, marks := range []string{"", "published_at"} {
		t.Run("marks="+marks, func(t *testing.T) {
			dsn := testkit.Postgres(t, 0).NewDB(t)
			db := testkit.Connect(t, dsn)
			testkit.ExecOn(t, db, `create table outbox_events (id bigserial primary key, event_id uuid, aggregate_type text, aggregate_id text, aggregate_version bigint,
				event_type text, payload jsonb, occurred_at timestamp, published_at timestamptz)`)
			initialise(t, dsn, setup.Desired{MarkColumn: marks})
			write := func(version int) {
				t.Helper()
				testkit.ExecOn(t, db, insertSQL, "a", version)
			}
			waiting := func() (since time.Time) {
				t.Helper()
				rows, since, err := poll.Waiting(t.Context(), db, "walpost.poll", table, nil, 10)
				if err != nil || rows == 0 {
					t.Fatalf("%d rows wait: %v", rows, err)
				}
				return since
			}
			opt := options(t, dsn, "one")
			opt.Marks = marks
			write(1)
			r := read(open(t, opt))
			r.await(t)
			r.Abort()
			var found time.Time
			must.OK(t, db.QueryRow(t.Context(), "update walpost.poll_cursor set window_at[1] = window_at[1] - interval '2 days' returning window_at[1]").Scan(&found))
			r = read(open(t, opt))
			if first := r.await(t); !first.committed.Equal(found) {
				t.Errorf("the row that another session has found at %s is said to be of %s", found, first.committed)
			}
			write(2)
			second := r.await(t)
			if !second.committed.After(found.Add(time.Hour)) {
				t.Errorf("a new row is said to be of %s", second.committed)
			}
			write(3)
			r.await(t)
			if since := waiting(); !since.Equal(found) {
				t.Errorf("a row waits since %s, want %s", since, found)
			}
			var m poll.Monitor
			if m.Follow(r.Stream); !m.Undated() {
				t.Error("the relay is not told that the rows have no time")
			}
			r.Confirm(second.position + 1)
			testkit.Await(t, "the time of the next row", func() bool { return waiting().After(found.Add(time.Hour)) })
		})
	}
}

// TestBacklogWithoutTimes: rows with marks do not tell when they were written, and there are more than one look finds. They count from before they
// were written, and not from when the relay has found them. Those that were there at the start count from then.
func TestBacklogWithoutTimes(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	db := testkit.Connect(t, dsn)
	testkit.ExecOn(t, db, `create table outbox_events (id bigserial primary key, event_id uuid, aggregate_type text, aggregate_id text, aggregate_version bigint,
		event_type text, payload jsonb, occurred_at timestamp, published_at timestamptz)`)
	initialise(t, dsn, setup.Desired{MarkColumn: "published_at"})
	const rows = 2500
	testkit.ExecOn(t, db, insertManySQL, 1, rows)
	opt := options(t, dsn, "one")
	opt.Marks = "published_at"
	r := read(open(t, opt))
	var m poll.Monitor
	m.Follow(r.Stream)
	last := func() (e event) {
		for range rows {
			e = r.await(t)
		}
		return e
	}
	first := r.await(t)
	testkit.ExecOn(t, db, insertManySQL, rows+1, rows+1)
	if e := last(); !e.committed.Equal(first.committed) || !m.Undated() {
		t.Errorf("a row that was there at the start is said to be of %s, and the first one of %s; undated: %t", e.committed, first.committed, m.Undated())
	} else {
		r.Confirm(e.position + 1)
	}
	if e, ok, err := r.next(); ok || err != nil {
		t.Fatalf("got %v, %v", e, err)
	}
	var written time.Time
	must.OK(t, db.QueryRow(t.Context(), "select clock_timestamp()").Scan(&written))
	testkit.ExecOn(t, db, insertManySQL, 1, rows)
	if e := last(); e.committed.After(written) || m.Undated() {
		t.Errorf("a row that was written after %s is said to be of %s; undated: %t", written, e.committed, m.Undated())
	}
}

// TestPublishedExactly: what is published counts as published also where an older transaction ran meanwhile. What that one wrote
// does not.
func TestPublishedExactly(t *testing.T) {
	t.Parallel()
	dsn := database(t, 0)
	db := testkit.Connect(t, dsn)
	long, err := testkit.Connect(t, dsn).Begin(t.Context())
	must.OK(t, err)
	testkit.ExecOn(t, long, insertSQL, "late", 1)
	testkit.ExecOn(t, db, insertSQL, "a", 1)
	r := read(open(t, options(t, dsn, "one")))
	r.Confirm(r.await(t).position + 1)
	var cursor *checkpoint.Cursor
	testkit.Await(t, "the end of the window", func() bool {
		if _, _, err := r.next(); err != nil {
			t.Fatal(err)
		}
		cursor, err = checkpoint.ReadCursor(t.Context(), db, "walpost.poll")
		return err == nil && cursor.Windows == 0
	})
	r.Abort()
	must.OK(t, long.Commit(t.Context()))
	def, err := catalog.FindTable(t.Context(), db, table)
	must.OK(t, err)
	published, err := tablescan.OpenCursor(t.Context(), db, def, tablescan.Selection{WrittenBefore: cursor.Published})
	must.OK(t, err)
	var got []string
	if _, err := published.Next(t.Context(), 10, func(row [][]byte, _ *tablescan.Long) error {
		for i, c := range def.Columns {
			if c.Name == "aggregate_id" {
				got = append(got, string(row[i]))
			}
		}
		return nil
	}); err != nil || strings.Join(got, ",") != "a" {
		t.Errorf("published: %v, %v; want a", got, err)
	}
}
