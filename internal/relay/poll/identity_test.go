package poll_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/relay/poll"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// expect reads the rows with these versions, and gives the last one.
func (r *reader) expect(t *testing.T, versions ...string) (e event) {
	t.Helper()
	for _, version := range versions {
		for looks, ok := 0, false; !ok; looks++ {
			var err error
			if e, ok, err = r.next(); err != nil || looks == 8 || ok && e.version != version {
				t.Fatalf("after %d looks: %v, %v; want version %s", looks, e, err, version)
			}
		}
	}
	return e
}

// TestNumberIsUsedAgain: new rows have the numbers of rows that are handed over. They are read, and get no mark before they are published.
func TestNumberIsUsedAgain(t *testing.T) {
	t.Parallel()
	for _, by := range []string{"id", "time", "transaction"} {
		t.Run(by, func(t *testing.T) {
			t.Parallel()
			db, opt := marked(t)
			if by != "time" {
				testkit.ExecOn(t, db, "alter table outbox_events alter occurred_at type timestamp")
			}
			if by == "id" {
				opt.Roles = func(*catalog.Definition) poll.Roles { return poll.Roles{ID: "event_id"} }
			}
			anew := func(sql string, from int) {
				testkit.ExecOn(t, db, sql)
				testkit.ExecOn(t, db, insertManySQL, from, from+1)
			}
			closed := func(r *reader, last event, want string) {
				t.Helper()
				r.Confirm(last.position + 1)
				must.OK(t, r.Close(t.Context()))
				if got := unmarked(t, db); got != want {
					t.Fatalf("without a mark: %q, want %q", got, want)
				}
			}
			testkit.ExecOn(t, db, insertManySQL, 1, 2)
			r := read(open(t, opt))
			old := r.expect(t, "1", "2")
			anew("truncate outbox_events restart identity", 3)
			r.expect(t, "3", "4")
			closed(r, old, "3 4")

			// The cursor names 3 and 4, and no relay runs.
			anew("alter table outbox_events rename to old; create table outbox_events (like old including all); alter sequence outbox_events_id_seq owned by outbox_events.id restart", 5)
			r = read(open(t, opt))
			last := r.expect(t, "5", "6")
			if last.position != old.position+4 {
				t.Errorf("a new row has the position of an old one: %v", last)
			}
			r.Abort()

			// An update changes no order. It costs a second copy only where nothing else tells the row.
			testkit.ExecOn(t, db, "update outbox_events set copied_at = now() where aggregate_version = 5")
			r = read(open(t, opt))
			again := r.expect(t, "5", "6")
			if same := again.position == last.position; same != (by != "transaction") {
				t.Errorf("%v was %v", again, last)
			}
			closed(r, again, "")
		})
	}
}

// TestTriggerTakesTheMark: the row is not taken for a new one, though the update has changed the transaction that tells it.
func TestTriggerTakesTheMark(t *testing.T) {
	t.Parallel()
	db, opt := marked(t)
	testkit.ExecOn(t, db, `alter table outbox_events alter occurred_at type timestamp;
		create function keep() returns trigger language plpgsql as $$ begin return old; end $$;
		create trigger keep before update on outbox_events for each row execute function keep()`)
	testkit.ExecOn(t, db, insertManySQL, 1, 1)
	r := read(open(t, opt))
	first := r.expect(t, "1")
	r.Confirm(first.position + 1)
	must.OK(t, r.Close(t.Context()))
	var monitor poll.Monitor
	monitor.Follow(r.Stream)
	if err := monitor.Unmarked(); err == nil || !strings.HasSuffix(err.Error(), ": a trigger clears the mark") {
		t.Errorf("after the first attempt: %v", err)
	}
	if e := read(open(t, opt)).expect(t, "1"); e.position != first.position {
		t.Errorf("%v was %v", e, first)
	}
}

// TestDefaultOfTheMark: new rows would never be published. The session ends, nothing accepts the table, and the hint publishes the rows.
func TestDefaultOfTheMark(t *testing.T) {
	t.Parallel()
	db, opt := marked(t)
	testkit.ExecOn(t, db, "alter table outbox_events alter published_at type timestamptz(3), alter published_at set default null") // the server keeps this default
	r := read(open(t, opt))
	testkit.ExecOn(t, db, "alter table outbox_events alter published_at set default now()")
	testkit.ExecOn(t, db, insertManySQL, 1, 1)
	if _, _, err := r.next(); !errors.Is(err, slot.ErrClosed) {
		t.Fatalf("the session goes on: %v", err)
	}
	r.Abort()
	_, opened := poll.Open(t.Context(), opt)
	_, _, status := poll.Waiting(t.Context(), db, opt.Cursor, table, nil, 1)
	for _, err := range []error{opened, status, setup.CheckMarked(t.Context(), db, table, opt.Marks)} {
		if !errors.Is(err, catalog.ErrTable) || !strings.Contains(err.Error(), "has a default") {
			t.Fatalf("got %v", err)
		}
	}
	_, sql, _ := strings.Cut(problem.Hint(opened), ": ")
	sql, _, _ = strings.Cut(sql, ". TIME")
	testkit.ExecOn(t, db, strings.Replace(sql, "TIME", "2000-01-01", 1))
	read(open(t, opt)).expect(t, "1")

	testkit.ExecOn(t, db, "delete from outbox_events; alter table outbox_events alter published_at set not null")
	if err := setup.CheckMarked(t.Context(), db, table, opt.Marks); !errors.Is(err, catalog.ErrTable) {
		t.Errorf("a mark that cannot be null: %v", err)
	}
}
