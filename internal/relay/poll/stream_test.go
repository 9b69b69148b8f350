package poll_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/poll"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/slot/catalog"
)

func TestMain(m *testing.M) { testkit.Main(m) }

var table = catalog.Table{Schema: "public", Name: "outbox_events"}

// database has an outbox that can be polled.
func database(t *testing.T, major int) string {
	t.Helper()
	dsn := testkit.Postgres(t, major).NewDB(t)
	initialise(t, dsn, setup.Desired{CreateTables: true})
	return dsn
}

// polled selects the source by the mark column.
func polled(d setup.Desired) setup.Desired {
	d.Source = setup.Window
	if d.MarkColumn != "" {
		d.Source = setup.Marks
	}
	return d
}

func initialise(t *testing.T, dsn string, opt setup.Desired) {
	t.Helper()
	opt.Slot, opt.Tables = "walpost.poll", []catalog.Table{table}
	_, err := setup.Install(t.Context(), config(t, dsn), polled(opt))
	must.OK(t, err)
}

func config(t *testing.T, dsn string) *pgx.ConnConfig {
	t.Helper()
	cfg, err := pg.ParseDSN(pg.Pooled(dsn))
	must.OK(t, err)
	return cfg
}

func options(t *testing.T, dsn, instance string) poll.Options {
	t.Helper()
	return poll.Options{Config: config(t, dsn), Cursor: "walpost.poll", Application: "walpost/test", Instance: instance, Table: table}
}

func open(t *testing.T, opt poll.Options) *poll.Stream {
	t.Helper()
	s, err := poll.Open(t.Context(), opt)
	must.OK(t, err)
	t.Cleanup(s.Abort)
	return s
}

// event is a row as a stream gives it.
type event struct {
	aggregate, version string
	position           pglogrepl.LSN
	xid                uint32
	committed          time.Time
}

// reader decodes what a stream gives.
type reader struct {
	*poll.Stream
	decoder *decoder.Decoder
}

func read(s *poll.Stream) *reader { return &reader{s, decoder.New()} }

// next gives an event that is not confirmed; ok is false when there was none for now.
func (r *reader) next() (e event, ok bool, err error) {
	for {
		m, err := r.Receive()
		if err != nil {
			return e, false, err
		}
		if m.Keepalive {
			return e, false, nil
		}
		c, err := r.decoder.Decode(m.WALStart, m.Data)
		if err != nil {
			return e, false, err
		}
		switch c.Kind {
		case decoder.KindInsert:
			e = event{position: c.Transaction.CommitLSN, xid: c.Transaction.XID, committed: c.Transaction.CommitTime}
			for i, column := range c.Relation.Columns {
				switch column.Name {
				case "aggregate_id":
					e.aggregate = string(c.New[i].Data)
				case "aggregate_version":
					e.version = string(c.New[i].Data)
				}
			}
		case decoder.KindCommit:
			return e, true, nil
		}
	}
}

// await is next for an event that is there, or comes.
func (r *reader) await(t *testing.T) event {
	t.Helper()
	for {
		e, ok, err := r.next()
		must.OK(t, err)
		if ok {
			return e
		}
	}
}

const insertSQL = `insert into outbox_events (event_id, aggregate_type, aggregate_id, aggregate_version, event_type, payload, occurred_at)
 values (gen_random_uuid(), 'order', $1, $2, 'Changed', '{}', now())`

// change is what a service does: the aggregate's row first, and the event last.
func change(ctx context.Context, conn *pgx.Conn, aggregate int) error {
	tx, err := conn.Begin(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback(ctx) }()
	pause := func() { time.Sleep(rand.N(4 * time.Millisecond)) }
	if rand.N(2) == 0 { // a transaction can have its id long before it has the lock
		if _, err := tx.Exec(ctx, "insert into other default values"); err != nil {
			return err
		}
		pause()
	}
	var version int64
	if err := tx.QueryRow(ctx, "update aggregates set version = version + 1 where id = $1 returning version", aggregate).Scan(&version); err != nil {
		return err
	}
	pause()
	switch rand.N(4) {
	case 0: // one that is taken back
		if _, err := tx.Exec(ctx, "savepoint s"); err != nil {
			return err
		}
		if _, err := tx.Exec(ctx, insertSQL, fmt.Sprint(aggregate), 1_000_000+version); err != nil {
			return err
		}
		if _, err := tx.Exec(ctx, "rollback to s"); err != nil {
			return err
		}
	case 1: // a subtransaction that stays
		if _, err := tx.Exec(ctx, "savepoint s"); err != nil {
			return err
		}
	}
	if _, err := tx.Exec(ctx, insertSQL, fmt.Sprint(aggregate), version); err != nil {
		return err
	}
	pause()
	if rand.N(10) == 0 {
		return tx.Rollback(ctx)
	}
	return tx.Commit(ctx)
}

// TestO4 has ten writers with twenty aggregates, whose transactions commit in another order than they
// begin, and one in another database that stays open. The Stream misses nothing and keeps the order of each
// aggregate. A query for the rows after the last one, which is what people write, loses events here.
func TestO4(t *testing.T) {
	t.Parallel()
	for _, major := range append([]int{13}, testkit.Majors(t)...) {
		t.Run(fmt.Sprint(major), func(t *testing.T) {
			if major == 13 {
				tier.Long(t, tier.Sources)
			}
			o4(t, major)
		})
	}
}

func o4(t *testing.T, major int) {
	dsn := database(t, major)
	db := testkit.Connect(t, dsn)
	testkit.ExecOn(t, db, `create table other (id bigint generated always as identity);
		create table aggregates (id integer primary key, version bigint not null default 0); insert into aggregates select generate_series(1, 20)`)
	elsewhere, err := testkit.Connect(t, testkit.Postgres(t, major).NewDB(t)).Begin(t.Context())
	must.OK(t, err)
	if _, err := elsewhere.Exec(t.Context(), "create table held (id integer)"); err != nil { // its transaction has an id now
		t.Fatal(err)
	}

	var writers sync.WaitGroup
	const each = 250
	for range 10 {
		conn := testkit.Connect(t, dsn)
		writers.Go(func() {
			for range each {
				if err := change(t.Context(), conn, 1+rand.N(20)); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	written := make(chan struct{})
	go func() { writers.Wait(); close(written) }()
	over := func() bool {
		select {
		case <-written:
			return true
		default:
			return false
		}
	}

	naive := make(chan int, 1)
	go func() {
		conn, last, found := testkit.Connect(t, dsn), int64(0), 0
		for last2 := false; ; {
			last2 = over()
			rows, _ := conn.Query(t.Context(), "select seq from outbox_events where seq > $1 order by seq", last)
			list, err := pgx.CollectRows(rows, pgx.RowTo[int64])
			if err != nil {
				t.Error(err)
			}
			if found += len(list); len(list) > 0 {
				last = list[len(list)-1]
			}
			if last2 {
				naive <- found
				return
			}
		}
	}()

	r := read(open(t, options(t, dsn, "one")))
	var got []event
	for {
		ended := over()
		e, ok, err := r.next()
		must.OK(t, err)
		if ok {
			got = append(got, e)
			r.Confirm(e.position + 1)
		} else if ended {
			break
		}
	}
	newest := map[string]int{}
	for i, e := range got {
		var version int
		if _, err := fmt.Sscan(e.version, &version); err != nil {
			t.Fatal(err)
		}
		if version != newest[e.aggregate]+1 {
			t.Errorf("aggregate %s: version %d behind %d", e.aggregate, version, newest[e.aggregate])
		}
		newest[e.aggregate] = version
		if i > 0 && e.position <= got[i-1].position {
			t.Errorf("position %s behind %s", e.position, got[i-1].position)
		}
	}
	var all int
	must.OK(t, db.QueryRow(t.Context(), "select count(*) from outbox_events").Scan(&all))
	lost := all - <-naive
	t.Logf("%d events; the naive query lost %d", all, lost)
	if len(got) != all {
		t.Errorf("%d events of %d", len(got), all)
	}
	if lost == 0 {
		t.Error("the naive query lost nothing: the workload proves nothing")
	}
}

// TestO5WindowIsTheSame: who comes after an instance that was killed gets the same events with the same
// positions, also when rows that were published are gone.
func TestO5WindowIsTheSame(t *testing.T) {
	t.Parallel()
	dsn := database(t, 0)
	db := testkit.Connect(t, dsn)
	for i := range 10 {
		testkit.ExecOn(t, db, insertSQL, "a", i+1)
	}
	first := read(open(t, options(t, dsn, "one")))
	var before []event
	for range 10 {
		before = append(before, first.await(t))
	}
	first.Confirm(before[3].position + 1)
	testkit.Await(t, "the cursor to move", func() bool {
		_, flushed, _ := first.Positions()
		return flushed == before[3].position+1
	})
	first.Abort()
	testkit.ExecOn(t, db, "delete from outbox_events where aggregate_version in (2, 6, 10)")
	testkit.ExecOn(t, db, insertSQL, "a", 11)

	second := read(open(t, options(t, dsn, "one")))
	for _, i := range []int{4, 6, 7, 8} {
		if e := second.await(t); e != before[i] {
			t.Errorf("got %v, want %v", e, before[i])
		}
	}
	e := second.await(t)
	if e.version != "11" || e.position <= before[9].position {
		t.Errorf("got %v behind %v", e, before[9])
	}
	// After a promotion the row may be there, and be published, and its window may not.
	if second.WALEnd() != e.position+1 {
		t.Errorf("a relay before may have published up to %s, and not only to %s", e.position+1, second.WALEnd())
	}
}

// TestO5Lease: one instance polls at a time. Another one gets the cursor when it is given back, or when the lease is
// over. The one that had it can write nothing then.
func TestO5Lease(t *testing.T) {
	t.Parallel()
	dsn := database(t, 0)
	opt := options(t, dsn, "one")
	first := open(t, opt)
	opt.Instance = "two"
	if _, err := poll.Open(t.Context(), opt); !errors.Is(err, catalog.ErrInUse) {
		t.Fatalf("a second instance got %v", err)
	}
	must.OK(t, first.Close(t.Context()))
	second := open(t, opt)
	db := testkit.Connect(t, dsn)
	if _, err := db.Exec(t.Context(), "update walpost.poll_cursor set lease_until = now()"); err != nil { // as if it had been frozen
		t.Fatal(err)
	}
	opt.Instance = "three"
	third := open(t, opt)
	if first.TookOver() || second.TookOver() || !third.TookOver() {
		t.Errorf("only the last lease had run out: %t, %t, %t", first.TookOver(), second.TookOver(), third.TookOver())
	}
	testkit.ExecOn(t, db, insertSQL, "a", 1)
	for {
		if _, ok, err := read(second).next(); errors.Is(err, catalog.ErrInUse) {
			break
		} else if ok || err != nil {
			t.Fatalf("an instance without the lease has an event (%t), and %v", ok, err)
		}
	}
	if e := read(third).await(t); e.version != "1" {
		t.Errorf("got %v", e)
	}
}

// TestStuckEvent: what is older and not published yet keeps nothing back, and comes again after a crash, with
// what was handed over since.
func TestStuckEvent(t *testing.T) {
	t.Parallel()
	dsn := database(t, 0)
	db := testkit.Connect(t, dsn)
	first := read(open(t, options(t, dsn, "one")))
	var before []event
	for i := range 30 {
		testkit.ExecOn(t, db, insertSQL, "a", i+1)
		before = append(before, first.await(t))
	}
	first.Confirm(before[4].position)
	testkit.Await(t, "the cursor to move", func() bool {
		_, flushed, _ := first.Positions()
		return flushed == before[4].position
	})
	first.Abort()
	second := read(open(t, options(t, dsn, "one")))
	for _, want := range before[4:] {
		if e := second.await(t); e != want {
			t.Errorf("got %v, want %v", e, want)
		}
	}
	second.Confirm(before[29].position + 1)
	testkit.Await(t, "the end of all windows", func() bool {
		if _, _, err := second.next(); err != nil {
			t.Fatal(err)
		}
		var windows int
		err := db.QueryRow(t.Context(), "select cardinality(window_end) from walpost.poll_cursor").Scan(&windows)
		return err == nil && windows == 0
	})
}

// TestPartitions: the rows of all partitions come in the order of their numbers. No index keeps two of them from
// having one number, so that is looked for, also where a page ends.
func TestPartitions(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	db := testkit.Connect(t, dsn)
	testkit.ExecOn(t, db, `create table outbox_events (seq bigint generated by default as identity, event_id uuid, aggregate_type text, aggregate_id text, aggregate_version bigint,
		event_type text, payload jsonb, occurred_at timestamptz, created_at timestamptz not null default now()) partition by list (aggregate_id)`)
	testkit.ExecOn(t, db, "create table a partition of outbox_events for values in ('a')")
	testkit.ExecOn(t, db, "create table others partition of outbox_events default")
	initialise(t, dsn, setup.Desired{CreateTables: true})
	const rows = 5000 // one page has fewer
	testkit.ExecOn(t, db, `insert into outbox_events (event_id, aggregate_type, aggregate_id, aggregate_version, event_type, payload, occurred_at)
		select gen_random_uuid(), 'order', case when n % 3 = 0 then 'a' else 'b' end, n, 'Changed', '{}', now() from generate_series(1, $1) n`, rows)
	first := read(open(t, options(t, dsn, "one")))
	var before []event
	for i := range rows {
		e := first.await(t)
		if e.version != fmt.Sprint(i+1) {
			t.Fatalf("got %v, want version %d", e, i+1)
		}
		before = append(before, e)
	}
	first.Confirm(before[2999].position + 1)
	testkit.Await(t, "the cursor to move", func() bool {
		_, flushed, _ := first.Positions()
		return flushed == before[2999].position+1
	})
	first.Abort()
	testkit.ExecOn(t, db, "update outbox_events set seq = 3000 where seq = 3001") // a twin of the last one that is published
	second := read(open(t, options(t, dsn, "one")))
	for {
		e, _, err := second.next()
		if errors.Is(err, catalog.ErrTable) && strings.Contains(err.Error(), "the sequence number 3000") {
			return
		}
		if err != nil || e.version != "" {
			t.Fatalf("got %v and %v, and two rows have one number", e, err)
		}
	}
}

// TestMarks: the table stays as it is, and a mark tells what is published. Rows that commit late are not missed, and after a
// crash the same rows come with the same positions.
func TestMarks(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	db := testkit.Connect(t, dsn)
	testkit.ExecOn(t, db, `create table outbox_events (id bigserial primary key, event_id uuid, aggregate_type text, aggregate_id text, aggregate_version bigint, event_type text,
		payload jsonb, occurred_at timestamptz, created_at timestamptz default now(), published_at timestamptz)`)
	testkit.ExecOn(t, db, insertSQL, "a", 1)
	testkit.ExecOn(t, db, "update outbox_events set published_at = now()")
	testkit.ExecOn(t, db, insertSQL, "a", 2) // was there before walpost, and no relay has published it
	initialise(t, dsn, setup.Desired{MarkColumn: "published_at"})
	opt := options(t, dsn, "one")
	if _, err := poll.Open(t.Context(), opt); !errors.Is(err, catalog.ErrUnfit) || !strings.Contains(err.Error(), `created with --mark-column "published_at"`) {
		t.Fatalf("without its marks the table is polled: %v", err)
	}
	opt.Marks = "published_at"
	late, err := testkit.Connect(t, dsn).Begin(t.Context())
	must.OK(t, err)
	testkit.ExecOn(t, late, insertSQL, "late", 1)
	first := read(open(t, opt))
	var before []event
	take := func(r *reader, want string) event {
		t.Helper()
		e := r.await(t)
		if e.aggregate+e.version != want {
			t.Fatalf("got %v, want %s", e, want)
		}
		return e
	}
	before = append(before, take(first, "a2"))
	testkit.ExecOn(t, db, insertSQL, "a", 3)
	before = append(before, take(first, "a3"))
	must.OK(t, late.Commit(t.Context()))
	before = append(before, take(first, "late1"))
	unmarked := func() (names []string) {
		must.OK(t, db.QueryRow(t.Context(), "select array_agg(aggregate_id || aggregate_version order by id) from outbox_events where published_at is null").Scan(&names))
		return names
	}
	first.Confirm(before[0].position + 1)
	testkit.Await(t, "the mark", func() bool { return slices.Equal(unmarked(), []string{"late1", "a3"}) })
	first.Abort()
	testkit.ExecOn(t, db, insertSQL, "a", 4)
	second := read(open(t, opt))
	if second.WALEnd() != before[2].position+2 {
		t.Errorf("what is there ends at %s, want %s", second.WALEnd(), before[2].position+2)
	}
	for _, want := range before[1:] {
		if e := second.await(t); e != want {
			t.Errorf("got %v, want %v", e, want)
		}
	}
	last := take(second, "a4")
	testkit.ExecOn(t, db, `insert into outbox_events (event_id, aggregate_type, aggregate_id, aggregate_version, event_type, payload, occurred_at)
		select gen_random_uuid(), 'order', 'many', n, 'Changed', '{}', now() from generate_series(1, 15000) n`)
	for n := range 15_000 { // not all of them may be handed over at once
		last = take(second, fmt.Sprintf("many%d", n+1))
		second.Confirm(last.position + 1)
	}
	testkit.Await(t, "all marks", func() bool { return len(unmarked()) == 0 })
}
