package poll_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/gaphint"
	"github.com/walpost/walpost/internal/relay/poll"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

// TestAnotherTable: when another table takes the name, the session ends, and the next one finds another table than
// the checkpoint knows.
func TestAnotherTable(t *testing.T) {
	t.Parallel()
	dsn := database(t, 0)
	db := testkit.Connect(t, dsn)
	s := open(t, options(t, dsn, "one"))
	before := s.Published().Mark()
	testkit.ExecOn(t, db, "alter table outbox_events rename to old; create table outbox_events (like old including all)")
	for {
		if _, err := s.Receive(); errors.Is(err, slot.ErrClosed) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
	}
	if err := open(t, options(t, dsn, "one")).Published().ChangedSince(before); !errors.Is(err, catalog.ErrTable) {
		t.Errorf("it is said to be the same: %v", err)
	}
}

// TestColumnNamedNow checks that a query's rows are not taken for the result of the statement that precedes it.
func TestColumnNamedNow(t *testing.T) {
	t.Parallel()
	dsn := database(t, 0)
	db := testkit.Connect(t, dsn)
	testkit.ExecOn(t, db, "alter table outbox_events add now timestamptz")
	testkit.ExecOn(t, db, insertSQL, "a", 1)
	if e := read(open(t, options(t, dsn, "one"))).await(t); e.aggregate != "a" {
		t.Errorf("got %+v", e)
	}
}

// TestReplayOfTheOldTable: rows wait when another table takes the name of theirs, and nothing is written to the new one yet.
// "walpost replay" finds them, because they are not among those that the relay is to publish.
func TestReplayOfTheOldTable(t *testing.T) {
	t.Parallel()
	dsn := database(t, 0)
	db := testkit.Connect(t, dsn)
	testkit.ExecOn(t, db, insertSQL, "a", 1)
	testkit.ExecOn(t, db, "alter table outbox_events rename to old; create table outbox_events (like old including all)")
	old, err := catalog.FindTable(t.Context(), db, catalog.Table{Schema: "public", Name: "old"})
	must.OK(t, err)
	found := func() int64 {
		t.Helper()
		cursor, err := checkpoint.ReadCursor(t.Context(), db, "walpost.poll")
		must.OK(t, err)
		rows, err := tablescan.OpenCursor(t.Context(), testkit.Connect(t, dsn), old, tablescan.Selection{WrittenBefore: cursor.Published})
		must.OK(t, err)
		return rows.Total()
	}
	r := read(open(t, options(t, dsn, "one")))
	if n := found(); n != 1 {
		t.Errorf("%d rows of the old table are found", n)
	}
	testkit.ExecOn(t, db, insertSQL, "b", 1)
	r.await(t)
	if n := found(); n != 1 {
		t.Errorf("%d rows of the old table are found while one of the new table is being published", n)
	}
}

// TestIdle: a session with nothing to do makes less than one transaction a second, and keeps its lease.
func TestIdle(t *testing.T) {
	t.Parallel()
	dsn := database(t, 0)
	opt := options(t, dsn, "one")
	opt.Lease = 4 * time.Second
	s := open(t, opt)
	db := testkit.Connect(t, dsn)
	lease := func() (until time.Time) {
		must.OK(t, db.QueryRow(t.Context(), "select lease_until from walpost.poll_cursor").Scan(&until))
		return until
	}
	looks := 0
	for first := lease(); !lease().After(first.Add(2 * opt.Lease)); looks++ {
		m, err := s.Receive()
		if err != nil || !m.Keepalive {
			t.Fatalf("got %+v, %v", m, err)
		}
	}
	t.Logf("%d looks while the lease was made longer by %s", looks, 2*opt.Lease)
	if looks > 20 { // the first dozen come fast
		t.Errorf("%d looks", looks)
	}
}

// TestOlderRows: a table that has rows gets its column, and they come only where they are asked for. A cursor that was
// deleted leaves its positions to what is in quarantine.
func TestOlderRows(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	db := testkit.Connect(t, dsn)
	testkit.ExecOn(t, db, `create table outbox_events (id serial, event_id uuid primary key, aggregate_type text, aggregate_id text, aggregate_version bigint, event_type text, payload jsonb, occurred_at timestamptz)`)
	testkit.ExecOn(t, db, insertSQL, "old", 1)
	testkit.ExecOn(t, db, insertSQL, "old", 2)
	initialise(t, dsn, setup.Desired{CreateTables: true})
	testkit.ExecOn(t, db, insertSQL, "new", 1)

	opt := options(t, dsn, "one")
	opt.Unmoved = true
	if e := read(open(t, opt)).await(t); e.aggregate != "new" {
		t.Errorf("got %v", e)
	}
	opt.Unmoved, opt.Initial = false, true
	r := read(open(t, opt))
	var last event
	for _, want := range []string{"old1", "old2", "new1"} {
		if last = r.await(t); last.aggregate+last.version != want {
			t.Errorf("got %v, want %s", last, want)
		}
	}
	r.Abort()
	testkit.ExecOn(t, db, "update walpost.checkpoint set lsn = '0/2'")
	testkit.ExecOn(t, db, "delete from walpost.poll_cursor")
	initialise(t, dsn, setup.Desired{CreateTables: true})
	testkit.ExecOn(t, db, insertSQL, "new", 2)
	if e := read(open(t, options(t, dsn, "two"))).await(t); e.version != "2" || e.position <= last.position {
		t.Errorf("got %v behind %v", e, last)
	}
}

// TestDurableBeforeItIsHandedOver: the writers do not wait for the disk. What the relay sees of them is there before it
// gets it: no crash can take back what was published.
func TestDurableBeforeItIsHandedOver(t *testing.T) {
	t.Parallel()
	dsn := database(t, 0)
	db := testkit.Connect(t, dsn)
	r := read(open(t, options(t, dsn, "one")))
	for i := range 50 {
		var written string
		testkit.ExecOn(t, db, "set synchronous_commit = off")
		testkit.ExecOn(t, db, insertSQL, "a", i+1)
		must.OK(t, db.QueryRow(t.Context(), "select pg_current_wal_insert_lsn()::text").Scan(&written))
		e := r.await(t)
		var durable bool
		must.OK(t, db.QueryRow(t.Context(), "select pg_current_wal_flush_lsn() >= $1::pg_lsn", written).Scan(&durable))
		if !durable {
			t.Fatalf("event %d is not durable", i+1)
		}
		r.Confirm(e.position + 1)
	}
}

// TestI9CursorMadeAnew: what waited for a cursor that was deleted does not come from the next one. Making that one notes the gap, once,
// also with what "init --print" shows. The relay finds the checkpoint where the new cursor begins, and so has nothing to guess.
func TestI9CursorMadeAnew(t *testing.T) {
	t.Parallel()
	dsn := database(t, 0)
	db := testkit.Connect(t, dsn)
	printed, _, err := setup.Script(setup.Desired{Source: setup.Window, Slot: "walpost.poll", Tables: []catalog.Table{table}, CreateTables: true})
	must.OK(t, err)
	if _, err := db.Exec(t.Context(), "update walpost.checkpoint set lsn = '1/2', saved_at = '2026-01-02 03:04:05Z', ahead = 4611686018427387904"); err != nil { // as after a crash
		t.Fatal(err)
	}
	for i, again := range []func() error{
		func() error { return initAgain(t, dsn) },
		func() error { _, err := db.PgConn().Exec(t.Context(), printed).ReadAll(); return err },
	} {
		testkit.ExecOn(t, db, "delete from walpost.poll_cursor where source = 'walpost.poll'")
		for range 2 {
			must.OK(t, again())
		}
		gaps, err := checkpoint.OpenGaps(t.Context(), db, "walpost.poll")
		if err != nil || len(gaps) != i+1 || !strings.Contains(gaphint.Describe(gaps[i]), "recreated") || !strings.Contains(gaphint.Describe(gaps[i]), "2026-01-02T03:04:05Z") {
			t.Fatalf("got %+v, %v", gaps, err)
		}
		var follows bool
		if err := db.QueryRow(t.Context(), "select c.lsn - '0/0' = p.position from walpost.checkpoint c, walpost.poll_cursor p").Scan(&follows); err != nil || !follows {
			t.Errorf("the checkpoint is not where the cursor begins: %v", err)
		}
		if hint := gaphint.Remedy(gaps[i]).String(); !strings.Contains(hint, "walpost replay --from") || !strings.Contains(hint, fmt.Sprintf("--give-up REASON --gap %d", gaps[i].ID)) {
			t.Errorf("hint: %s", hint)
		}
	}
}

// initAgain is an init after which an error may be wanted.
func initAgain(t *testing.T, dsn string) error {
	t.Helper()
	_, err := setup.Install(t.Context(), config(t, dsn), setup.Desired{Source: setup.Window, Slot: "walpost.poll", Tables: []catalog.Table{table}})
	return err
}

// TestCursorOfAnotherServer: logical replication has brought the cursor to a copy of the server, where fewer transactions were made.
// Its snapshots would hide what is written there. That is found also when the copy has made as many. The statements of
// docs/polling.md publish everything.
func TestCursorOfAnotherServer(t *testing.T) {
	t.Parallel()
	dsn := database(t, 0)
	db := testkit.Connect(t, dsn)
	testkit.ExecOn(t, db, insertSQL, "a", 1)
	r := read(open(t, options(t, dsn, "one")))
	e := r.await(t)
	r.Confirm(e.position + 1)
	testkit.Await(t, "the end of the window", func() bool {
		if _, _, err := r.next(); err != nil {
			t.Fatal(err)
		}
		var windows int
		err := db.QueryRow(t.Context(), "select cardinality(window_end) from walpost.poll_cursor").Scan(&windows)
		return err == nil && windows == 0
	})
	r.Abort()
	var at time.Time
	// What the apply worker does.
	must.OK(t, db.QueryRow(t.Context(), `with ahead as (select (pg_snapshot_xmax(pg_current_snapshot())::text::bigint + 3000)::text as id)
		update walpost.poll_cursor set done_snapshot = (id || ':' || id || ':')::pg_snapshot from ahead returning done_at`).Scan(&at))
	testkit.ExecOn(t, db, insertSQL, "a", 2)
	refused := func(when string) {
		t.Helper()
		s, err := poll.Open(t.Context(), options(t, dsn, "one"))
		if err == nil {
			s.Abort()
		}
		if !errors.Is(err, slot.ErrForeign) || !strings.Contains(problem.Hint(err), at.UTC().Format(time.RFC3339)) {
			t.Fatalf("%s: got %v", when, err)
		}
		conn, err := pg.Connect(t.Context(), config(t, dsn), "status")
		must.OK(t, err)
		defer func() { _ = conn.Close(context.WithoutCancel(t.Context())) }()
		if n, _, err := poll.Waiting(t.Context(), conn, "walpost.poll", table, nil, 10); !errors.Is(err, slot.ErrForeign) {
			t.Errorf("%s: %d rows are said to wait, and %v", when, n, err)
		}
	}
	refused("the ids are in the future")
	testkit.ExecOn(t, db, "create table burnt (id integer)")
	testkit.ExecOn(t, db, "do $$ begin for i in 1..3100 loop begin insert into burnt values (i); exception when others then null; end; end loop; end $$") // a subtransaction has an id
	refused("the ids have passed")

	testkit.ExecOn(t, db, "alter table outbox_events drop column tx")
	testkit.ExecOn(t, db, "delete from walpost.poll_cursor")
	must.OK(t, initAgain(t, dsn))
	testkit.ExecOn(t, db, "alter table outbox_events alter tx type xid8 using case when created_at >= '"+at.Format(time.RFC3339Nano)+"' then pg_current_xact_id() else tx end")
	testkit.ExecOn(t, db, insertSQL, "a", 3)
	r = read(open(t, options(t, dsn, "one")))
	for _, want := range []string{"2", "3"} {
		if e := r.await(t); e.version != want {
			t.Fatalf("got %v, want version %s", e, want)
		}
	}
}

// TestRowsOfADump have ids that this server will reach one day. They are not sent again and again; who knows whether they are
// published says so, with the statements of the hint.
func TestRowsOfADump(t *testing.T) {
	t.Parallel()
	dsn := database(t, 0)
	db := testkit.Connect(t, dsn)
	load := func() {
		t.Helper()
		testkit.ExecOn(t, db, insertSQL, "dumped", 1)
		testkit.ExecOn(t, db, "alter table outbox_events alter tx type xid8 using (tx::text::bigint + 1000000)::text::xid8")
	}
	hint := func(err error) string {
		t.Helper()
		if !errors.Is(err, catalog.ErrTable) {
			t.Fatalf("got %v", err)
		}
		_, sql, _ := strings.Cut(strings.Split(problem.Hint(err), "; ")[0], ": ")
		return sql
	}
	load()
	testkit.ExecOn(t, db, "delete from walpost.poll_cursor")
	hint(initAgain(t, dsn))
	manual, readErr := os.ReadFile("../../../docs/polling.md")
	must.OK(t, readErr)
	testkit.ExecOn(t, db, regexp.MustCompile(`alter table outbox_events alter tx set not null[^;]*`).FindString(string(manual)))
	must.OK(t, initAgain(t, dsn))
	s := open(t, options(t, dsn, "one"))
	if e, ok, err := read(s).next(); ok || err != nil {
		t.Fatalf("got %v, %v: it was published", e, err)
	}
	testkit.ExecOn(t, db, "delete from outbox_events")
	load()
	var err error
	for ok := false; err == nil; {
		if _, ok, err = read(s).next(); ok {
			t.Fatal("it is called new")
		}
	}
	hint(err)
	_, err = poll.Open(t.Context(), options(t, dsn, "one"))
	testkit.ExecOn(t, db, hint(err))
	testkit.ExecOn(t, db, insertSQL, "a", 1)
	r := read(open(t, options(t, dsn, "one")))
	for _, want := range []string{"dumped", "a"} {
		e := r.await(t)
		if e.aggregate != want {
			t.Fatalf("got %v, want %s", e, want)
		}
		r.Confirm(e.position + 1)
	}
	if e, ok, err := r.next(); ok || err != nil {
		t.Errorf("got %v, %v again", e, err)
	}
}

// TestChosenNumber: a row whose number no sequence has given stops the relay, which names it. The positions of later rows would
// overflow, and these would count as published. Nothing is missing once the row has a number of the sequence.
func TestChosenNumber(t *testing.T) {
	t.Parallel()
	dsn := database(t, 0)
	db := testkit.Connect(t, dsn)
	testkit.ExecOn(t, db, insertSQL, "a", 1) // positions are not the numbers
	r := read(open(t, options(t, dsn, "one")))
	r.Confirm(r.await(t).position + 1)
	for i, number := range []int64{math.MaxInt64, math.MaxInt64 - 1, 1 << 41, math.MinInt64, -1 << 60} {
		version := i + 2
		testkit.ExecOn(t, db, `insert into outbox_events (seq, event_id, aggregate_type, aggregate_id, aggregate_version, event_type, payload, occurred_at) overriding system value
			select n, gen_random_uuid(), 'order', k, $2, 'Changed', '{}', now() from (values (nextval('outbox_events_seq_seq'), 'a'), ($1::bigint, 'chosen')) v (n, k)`, number, version)
		for range 2 { // the next session, too
			var err error
			for err == nil {
				var e event
				if e, _, err = r.next(); e.aggregate == "chosen" {
					t.Fatalf("the row with the number %d is handed over", number)
				}
			}
			if !errors.Is(err, catalog.ErrTable) || !strings.Contains(err.Error(), fmt.Sprint(number)) {
				t.Fatalf("number %d: got %v", number, err)
			}
			s, err := poll.Open(t.Context(), options(t, dsn, "one"))
			if err != nil { // it looks for the newest row
				if !errors.Is(err, catalog.ErrTable) || !strings.Contains(err.Error(), fmt.Sprint(number)) {
					t.Fatalf("number %d: got %v", number, err)
				}
				break
			}
			t.Cleanup(s.Abort)
			r = read(s)
		}
		r.Abort()
		testkit.ExecOn(t, db, "delete from outbox_events where aggregate_id = 'chosen'")
		testkit.ExecOn(t, db, insertSQL, "again", version)
		r = read(open(t, options(t, dsn, "one")))
		for _, want := range []string{"a", "again"} {
			e := r.await(t)
			for e.version != fmt.Sprint(version) && e.aggregate != "chosen" { // published before, and not written to the cursor yet
				e = r.await(t)
			}
			if e.aggregate != want {
				t.Fatalf("after number %d: got %+v, want %s %d", number, e, want, version)
			}
			r.Confirm(e.position + 1)
		}
	}
}
