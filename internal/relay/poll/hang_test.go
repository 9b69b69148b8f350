package poll_test

import (
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/relay/poll"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// slowly is a first look at the table that takes as long as at says.
type slowly struct{ at func() }

func (slowly) Before() error { return nil }

func (b slowly) At(f slot.Found) (pglogrepl.LSN, bool, error) { b.at(); return f.Slot, false, nil }

// TestLeaseAtTheStart: the first look at a large backlog takes longer than a lease, and no other instance gets the cursor meanwhile:
// none of them would ever begin.
func TestLeaseAtTheStart(t *testing.T) {
	t.Parallel()
	dsn := database(t, 0)
	db := testkit.Connect(t, dsn)
	opt, other := options(t, dsn, "one"), options(t, dsn, "two")
	opt.Lease = time.Second
	opt.Begin = slowly{func() {
		var until time.Time
		if err := db.QueryRow(t.Context(), "select lease_until from walpost.poll_cursor").Scan(&until); err != nil {
			t.Error(err)
		}
		testkit.Await(t, "the end of the first lease", func() bool {
			var over bool
			err := db.QueryRow(t.Context(), "select now() > $1", until).Scan(&over)
			return err == nil && over
		})
		if s, err := poll.Open(t.Context(), other); !errors.Is(err, catalog.ErrInUse) {
			t.Errorf("another instance got %v", err)
			if err == nil {
				s.Abort()
			}
		}
	}}
	r := read(open(t, opt))
	testkit.ExecOn(t, db, insertSQL, "a", 1)
	r.await(t)
}

// TestTimeoutOfTheRole is for its queries, and not for a look at the table, which takes as long as it must.
func TestTimeoutOfTheRole(t *testing.T) {
	t.Parallel()
	for _, setting := range []string{"statement_timeout", "transaction_timeout"} {
		t.Run(setting, func(t *testing.T) { timeoutOfTheRole(t, setting) })
	}
}

func timeoutOfTheRole(t *testing.T, setting string) {
	dsn := database(t, 18)
	db, locking := testkit.Connect(t, dsn), testkit.Connect(t, dsn)
	testkit.ExecOn(t, db, "do $$ begin execute format('alter database %I set "+setting+" = 500', current_database()); end $$")
	s := open(t, options(t, dsn, "one"))
	testkit.ExecOn(t, locking, "begin; lock table outbox_events")
	ended := make(chan error, 1)
	go func() {
		for {
			if _, err := s.Receive(); err != nil {
				ended <- err
				return
			}
		}
	}()
	testkit.Await(t, "a look that takes longer", func() bool {
		var slow bool
		err := db.QueryRow(t.Context(), `select exists (select from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock' and now() - query_start > '0.8 s')`).Scan(&slow)
		return err == nil && (slow || len(ended) > 0)
	})
	testkit.ExecOn(t, locking, "rollback")
	s.EndFor(errStop)
	if err := <-ended; !errors.Is(err, errStop) {
		t.Errorf("got %v", err)
	}
}

// TestSlowLook: a look at the table locks the cursor at its end. Else one that takes long would keep its own relay from writing there.
func TestSlowLook(t *testing.T) {
	t.Parallel()
	dsn := database(t, 0)
	db, locking := testkit.Connect(t, dsn), testkit.Connect(t, dsn)
	s := open(t, options(t, dsn, "one"))
	testkit.ExecOn(t, locking, "begin; select from walpost.poll_cursor for update")
	ended := make(chan error, 1)
	go func() {
		for {
			if _, err := s.Receive(); err != nil {
				ended <- err
				return
			}
		}
	}()
	testkit.Await(t, "a look that has read the table, and waits for the cursor", func() bool {
		var looked bool
		err := db.QueryRow(t.Context(), `select exists (select from pg_locks waits join pg_locks has using (pid)
			where not waits.granted and has.relation = 'outbox_events'::regclass and has.database = (select oid from pg_database where datname = current_database()))`).Scan(&looked)
		if len(ended) > 0 {
			t.Fatalf("the look has waited for the cursor, and not read the table: %v", <-ended)
		}
		return err == nil && looked
	})
}

var errStop = errors.New("the test ends it")

// TestBackendHangs: one process of the server does not answer, and the others do. The session ends, so that the next one
// has other connections, and a caller that ends it does not wait.
func TestBackendHangs(t *testing.T) {
	t.Parallel()
	dsn := testkit.PrivatePostgres(t, pgserver.Options{FsyncOff: true}).DSN("postgres")
	initialise(t, dsn, setup.Desired{CreateTables: true})
	db := testkit.Connect(t, dsn)
	for name, query := range map[string]string{"that of the cursor": "%window_end = %", "that of the table": "%pg_current_snapshot()%"} {
		t.Run(name, func(t *testing.T) {
			opt := options(t, dsn, "one")
			opt.Lease = 2 * time.Second
			s := open(t, opt)
			if _, err := s.Receive(); err != nil {
				t.Fatal(err)
			}
			var pid int
			must.OK(t, db.QueryRow(t.Context(), "select pid from pg_stat_activity where query like $1 and pid <> pg_backend_pid() and application_name = 'walpost/test'", query).Scan(&pid))
			must.OK(t, syscall.Kill(pid, syscall.SIGSTOP))
			defer func() { _ = syscall.Kill(pid, syscall.SIGCONT) }()
			testkit.ExecOn(t, db, insertSQL, name, 1)
			ended := make(chan error, 1)
			go func() {
				for {
					if _, err := s.Receive(); err != nil {
						ended <- err
						return
					}
				}
			}()
			if err := testkit.Receive(t, "the end of the session", ended); !slot.IsPassing(err) {
				t.Errorf("got %v", err)
			}
			s.EndFor(errStop)
			r := read(open(t, opt))
			r.Confirm(r.await(t).position + 1)
			if err := r.Close(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
}

// TestNobodyReadsOn: while Kafka is away, the relay does not take the rest of a large answer. The server does not keep its transaction open
// for that, and a migration gets its lock. Afterwards each row comes once.
func TestNobodyReadsOn(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	for _, marks := range []string{"", "published_at"} {
		t.Run("marks="+marks, func(t *testing.T) {
			dsn := testkit.Postgres(t, 0).NewDB(t)
			db := testkit.Connect(t, dsn)
			testkit.ExecOn(t, db, `create table outbox_events (id bigserial primary key, event_id uuid, aggregate_type text, aggregate_id text, aggregate_version bigint, event_type text,
				payload jsonb, occurred_at timestamptz, created_at timestamptz default now(), published_at timestamptz)`)
			initialise(t, dsn, setup.Desired{MarkColumn: marks})
			const rows = 2000
			testkit.ExecOn(t, db, `insert into outbox_events (event_id, aggregate_type, aggregate_id, aggregate_version, event_type, payload, occurred_at)
				select gen_random_uuid(), 'order', 'a', n, 'Changed', jsonb_build_object('x', repeat('x', 20000)), now() from generate_series(1, $1) n`, rows)
			opt := options(t, dsn, "one")
			opt.Lease, opt.Marks = 2*time.Second, marks
			var before []event
			for range 2 { // the second session takes what the first one has begun with
				r := read(open(t, opt))
				got := []event{r.await(t)}
				testkit.Await(t, "a lock on the table", func() bool {
					_, err := db.Exec(t.Context(), "begin; lock table outbox_events in access exclusive mode nowait")
					_, _ = db.Exec(t.Context(), "rollback")
					return err == nil
				})
				for len(got) < rows {
					got = append(got, r.await(t))
				}
				for i, e := range got {
					if e.version != fmt.Sprint(i+1) || before != nil && e != before[i] {
						t.Fatalf("event %d is %v", i+1, e)
					}
				}
				before = got
				r.Abort()
			}
		})
	}
}

// TestMarkedTime: rows with marks have a time, which tells how long they wait. It is not that of the cursor.
func TestMarkedTime(t *testing.T) {
	t.Parallel()
	for _, column := range []string{"created_at", "occurred_at"} {
		t.Run(column, func(t *testing.T) {
			dsn := testkit.Postgres(t, 0).NewDB(t)
			db := testkit.Connect(t, dsn)
			testkit.ExecOn(t, db, `create table outbox_events (id bigserial primary key, event_id uuid, aggregate_type text, aggregate_id text, aggregate_version bigint, event_type text,
				payload jsonb, occurred_at timestamptz, published_at timestamptz)`)
			if column == "created_at" {
				testkit.ExecOn(t, db, "alter table outbox_events add created_at timestamptz default now()")
			}
			initialise(t, dsn, setup.Desired{MarkColumn: "published_at"})
			testkit.ExecOn(t, db, insertSQL, "a", 1)
			var written time.Time
			must.OK(t, db.QueryRow(t.Context(), "select "+column+" from outbox_events").Scan(&written))
			opt := options(t, dsn, "one")
			opt.Marks = "published_at"
			if e := read(open(t, opt)).await(t); !e.committed.Equal(written) {
				t.Errorf("the row was written at %s, and is said to be of %s", written, e.committed)
			}
		})
	}
}

// TestPartitionIsBack: a partition was detached while its rows waited, and others were published since. The statements of
// docs/polling.md bring its rows.
func TestPartitionIsBack(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	db := testkit.Connect(t, dsn)
	testkit.ExecOn(t, db, `create table outbox_events (seq bigint generated by default as identity, event_id uuid, aggregate_type text, aggregate_id text, aggregate_version bigint,
		event_type text, payload jsonb, occurred_at timestamptz, created_at timestamptz not null default now()) partition by list (aggregate_id)`)
	testkit.ExecOn(t, db, "create table a partition of outbox_events for values in ('a')")
	testkit.ExecOn(t, db, "create table others partition of outbox_events default")
	initialise(t, dsn, setup.Desired{CreateTables: true})
	r := read(open(t, options(t, dsn, "one")))
	publish := func(want ...string) {
		t.Helper()
		for _, name := range want {
			e := r.await(t)
			if e.aggregate+e.version != name {
				t.Fatalf("got %v, want %s", e, name)
			}
			r.Confirm(e.position + 1)
		}
	}
	testkit.ExecOn(t, db, insertSQL, "a", 1)
	publish("a1")
	r.Abort()
	testkit.ExecOn(t, db, insertSQL, "a", 2)
	var written time.Time
	must.OK(t, db.QueryRow(t.Context(), "select max(created_at) from a").Scan(&written))
	testkit.ExecOn(t, db, "alter table outbox_events detach partition a")
	testkit.ExecOn(t, db, insertSQL, "b", 1)
	r = read(open(t, options(t, dsn, "one")))
	publish("b1")
	testkit.ExecOn(t, db, "begin; lock table outbox_events; alter table a alter tx type xid8 using case when created_at >= '"+written.Format(time.RFC3339Nano)+
		"' then pg_current_xact_id() else tx end; alter table outbox_events attach partition a for values in ('a'); commit")
	testkit.ExecOn(t, db, insertSQL, "a", 3)
	publish("a2", "a3")
}

// TestLongRow: a row that is too large to be an event is not read as a whole, and comes in pieces. It is the one that was written.
func TestLongRow(t *testing.T) {
	tier.Long(t, tier.Limits)
	for _, marks := range []string{"", "published_at"} {
		t.Run("marks="+marks, func(t *testing.T) {
			dsn := testkit.Postgres(t, 0).NewDB(t)
			db := testkit.Connect(t, dsn)
			testkit.ExecOn(t, db, `create table outbox_events (id bigserial primary key, event_id uuid, aggregate_type text, aggregate_id text, aggregate_version bigint, event_type text,
				payload jsonb, occurred_at timestamptz, created_at timestamptz default now(), published_at timestamptz, sure boolean default true, more text)`)
			initialise(t, dsn, setup.Desired{MarkColumn: marks})
			const size = 40 << 20
			testkit.ExecOn(t, db, `insert into outbox_events (event_id, aggregate_type, aggregate_id, aggregate_version, event_type, payload, occurred_at, more)
				select gen_random_uuid(), 'order', 'a', n, 'Changed', jsonb_build_object('é', repeat('ü', case n when 2 then $1 else 1 end / 2)), now(), 'end' from generate_series(1, 3) n`, size)
			opt := options(t, dsn, "one")
			opt.Marks, opt.LongMessage = marks, 12<<20
			s := open(t, opt)
			d := decoder.New()
			var got []string
			for len(got) < 3 {
				var before, after runtime.MemStats
				runtime.ReadMemStats(&before)
				m, err := s.Receive()
				must.OK(t, err)
				runtime.ReadMemStats(&after)
				if n := after.TotalAlloc - before.TotalAlloc; n > size*3/4 {
					t.Errorf("%d MB were allocated for a message", n>>20)
				}
				data := m.Data
				if m.Rest != nil {
					rest, err := io.ReadAll(m.Rest)
					must.OK(t, err)
					if data = append(slices.Clone(data), rest...); int64(len(data)) != m.Size {
						t.Errorf("%d bytes, and %d were said", len(data), m.Size)
					}
				}
				if m.Keepalive {
					continue
				}
				c, err := d.Decode(m.WALStart, data)
				must.OK(t, err)
				if c.Kind != decoder.KindInsert {
					continue
				}
				var row []string
				for i, column := range c.Relation.Columns {
					if !slices.Contains([]string{"event_id", "occurred_at", "created_at", "tx"}, column.Name) {
						row = append(row, string(c.New[i].Data))
					}
				}
				got = append(got, strings.Join(row, "|"))
			}
			for i, row := range got {
				payload := ""
				if i == 1 {
					payload = strings.Repeat("ü", size/2)
				}
				want := fmt.Sprintf(`%d|order|a|%d|Changed|{"é": "%s"}||t|end`, i+1, i+1, payload)
				if row != want {
					t.Errorf("row %d has %d bytes: %.80s…%s", i+1, len(row), row, row[max(len(row)-20, 0):])
				}
			}
		})
	}
}
