package poll_test

import (
	"errors"
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/relay/poll"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// inBothWays runs a test with the column tx, and with marks. sequence fills the numbers.
func inBothWays(t *testing.T, test func(t *testing.T, db *pgx.Conn, opt poll.Options, sequence string)) {
	t.Parallel()
	t.Run("tx", func(t *testing.T) {
		t.Parallel()
		dsn := database(t, 0)
		db := testkit.Connect(t, dsn)
		testkit.ExecOn(t, db, "alter table outbox_events disable trigger walpost_append_only")
		test(t, db, options(t, dsn, "one"), "public.outbox_events_seq_seq")
	})
	t.Run("marks", func(t *testing.T) {
		t.Parallel()
		db, opt := marked(t)
		test(t, db, opt, "public.outbox_events_id_seq")
	})
}

// ends wants the session to end before it hands a row over.
func (r *reader) ends(t *testing.T) error {
	t.Helper()
	e, _, err := r.next()
	if err == nil {
		t.Fatalf("the session goes on: %v", e)
	}
	r.Abort()
	return err
}

// holds wants these errors to be about the table, and gives the hint of the last one.
func holds(t *testing.T, says string, errs ...error) (hint string) {
	t.Helper()
	for _, err := range errs {
		if !errors.Is(err, catalog.ErrTable) || !strings.Contains(err.Error(), says) {
			t.Fatalf("got %v, want %q", err, says)
		}
		hint = problem.Hint(err)
	}
	return hint
}

// refusals are what a new session and status say.
func refusals(t *testing.T, db *pgx.Conn, opt poll.Options) []error {
	t.Helper()
	s, opened := poll.Open(t.Context(), opt)
	if opened == nil {
		s.Abort()
	}
	_, _, status := poll.Waiting(t.Context(), db, opt.Cursor, table, nil, 1)
	return []error{opened, status}
}

// TestSequenceWentBack: new rows do not pass older ones that wait, and the hint gives them their place. Where none waits, nothing holds.
func TestSequenceWentBack(t *testing.T) {
	inBothWays(t, func(t *testing.T, db *pgx.Conn, opt poll.Options, sequence string) {
		restart := func(with string) { testkit.ExecOn(t, db, "alter sequence "+sequence+" restart with "+with) }
		restart("200")
		testkit.ExecOn(t, db, insertManySQL, 1, 1)
		r := read(open(t, opt))
		r.expect(t, "1")
		restart("100")
		testkit.ExecOn(t, db, insertManySQL, 2, 2)
		last := r.expect(t, "2")
		r.Confirm(last.position + 1)
		testkit.Await(t, "the cursor to move", func() bool {
			_, flushed, _ := r.Positions()
			return flushed > last.position
		})

		testkit.ExecOn(t, db, insertManySQL, 3, 4)
		restart("1")
		testkit.ExecOn(t, db, insertManySQL, 5, 6)
		hint := holds(t, "went back", append(refusals(t, db, opt)[1:], r.ends(t))...)
		holds(t, "went back", refusals(t, db, opt)...)
		testkit.ExecOn(t, db, insertManySQL, 7, 7)
		testkit.ExecOn(t, db, regexp.MustCompile(`do \$\$.*\$\$`).FindString(hint))
		testkit.ExecOn(t, db, insertManySQL, 8, 8)
		read(open(t, opt)).expect(t, "3", "4", "5", "6", "7", "8")
	})
}

// TestSequenceGetsACache: the session ends, all say the same, and the hint mends it.
func TestSequenceGetsACache(t *testing.T) {
	inBothWays(t, func(t *testing.T, db *pgx.Conn, opt poll.Options, sequence string) {
		r := read(open(t, opt))
		testkit.ExecOn(t, db, "alter sequence "+sequence+" cache 50")
		testkit.ExecOn(t, db, insertManySQL, 1, 1)
		if err := r.ends(t); !errors.Is(err, slot.ErrClosed) {
			t.Fatal(err)
		}
		_, initialised := setup.Install(t.Context(), opt.Config, polled(setup.Desired{Slot: opt.Cursor, Tables: []catalog.Table{table}, MarkColumn: opt.Marks}))
		sql, _, _ := strings.Cut(holds(t, "has a cache", append(refusals(t, db, opt), initialised)...), ";")
		testkit.ExecOn(t, db, sql)
		read(open(t, opt)).expect(t, "1")
	})
}

// TestPayloadIsGone: rows that have lost their payloads with the column do not become tombstones, also where the look has waited for
// the migration. A tombstone that is written later is one.
func TestPayloadIsGone(t *testing.T) {
	inBothWays(t, func(t *testing.T, db *pgx.Conn, opt poll.Options, _ string) {
		opt.Roles = func(*catalog.Definition) poll.Roles { return poll.Roles{Payload: "payload"} }
		r := read(open(t, opt))
		testkit.ExecOn(t, db, insertManySQL, 1, 2)
		testkit.ExecOn(t, db, "begin; alter table outbox_events drop payload; alter table outbox_events add payload jsonb")
		ended := make(chan error, 1)
		go func() {
			_, _, err := r.next()
			ended <- err
		}()
		testkit.Await(t, "the look to wait", func() (waits bool) {
			must.OK(t, db.QueryRow(t.Context(), "select exists (select from pg_locks where pg_backend_pid() = any (pg_blocking_pids(pid)))").Scan(&waits))
			return waits || len(ended) > 0
		})
		testkit.ExecOn(t, db, "commit")
		if <-ended == nil {
			t.Fatal("the session goes on")
		}
		r.Abort()
		_, found, _ := strings.Cut(holds(t, "2 rows of public.outbox_events", refusals(t, db, opt)[0]), `"outbox_events" where `)
		testkit.ExecOn(t, db, "insert into outbox_events (event_id, aggregate_type, aggregate_id, aggregate_version, event_type, occurred_at) values (gen_random_uuid(), 'order', 'a', 3, 'Gone', now())")
		testkit.ExecOn(t, db, "update outbox_events set payload = '{}' where "+found)
		read(open(t, opt)).expect(t, "1", "2", "3")
	})
}

// TestMarkIsRenamed: the hint says so, and none blames the network.
func TestMarkIsRenamed(t *testing.T) {
	t.Parallel()
	db, opt := marked(t)
	r := read(open(t, opt))
	testkit.ExecOn(t, db, "alter table outbox_events rename published_at to sent_at")
	if err := r.ends(t); !errors.Is(err, slot.ErrClosed) || !strings.Contains(problem.Hint(err), "checks the table again") {
		t.Errorf("%v, hint %q", err, problem.Hint(err))
	}
	sql := regexp.MustCompile(`alter table [^;]+`).FindString(holds(t, "mark column published_at does not exist", refusals(t, db, opt)...))
	testkit.ExecOn(t, db, strings.Replace(sql, "NEW_NAME", "sent_at", 1))
	open(t, opt)

	opt.Cursor, opt.Roles = "walpost.poll.5of8", func(*catalog.Definition) poll.Roles { return poll.Roles{Key: "aggregate_id"} }
	if _, err := poll.Open(t.Context(), opt); !errors.Is(err, catalog.ErrUnfit) || !strings.HasPrefix(problem.Hint(err), "use --shares 1") {
		t.Errorf("with another number of shares: %v", err)
	}
}

// TestI9TablesOfWalpostDropped: the quarantine is gone with them. Where init can tell that a relay has polled, that is a gap. Marks alone may
// be those of another program: it warns.
func TestI9TablesOfWalpostDropped(t *testing.T) {
	inBothWays(t, func(t *testing.T, db *pgx.Conn, opt poll.Options, _ string) {
		after := func(sql string, gap, warns bool) {
			t.Helper()
			testkit.ExecOn(t, db, sql)
			result, err := setup.Install(t.Context(), opt.Config, polled(setup.Desired{Slot: opt.Cursor, Tables: []catalog.Table{table}, MarkColumn: opt.Marks}))
			must.OK(t, err)
			if noted := len(result.Gaps) == 1 && result.Gaps[0].Reason == checkpoint.CheckpointMissing; noted != gap || (len(result.Warnings) > 0) != warns {
				t.Errorf("after %q: gaps %v, warning %v", sql, result.Gaps, result.Warnings)
			}
		}
		marks := opt.Marks != ""
		after("drop schema walpost cascade", false, false) // there are no rows
		testkit.ExecOn(t, db, insertManySQL, 1, 1)
		if marks {
			testkit.ExecOn(t, db, "update outbox_events set published_at = now()")
			after("delete from walpost.poll_cursor", false, false)
		}
		after("drop table walpost.quarantine cascade", true, false)
		after("drop schema walpost cascade", !marks, marks)
	})
}

// TestWindowAge: it counts while a row is not published, and is zero afterwards.
func TestWindowAge(t *testing.T) {
	inBothWays(t, func(t *testing.T, db *pgx.Conn, opt poll.Options, _ string) {
		var monitor poll.Monitor
		r := read(open(t, opt))
		monitor.Follow(r.Stream)
		testkit.ExecOn(t, db, insertManySQL, 1, 1)
		e := r.expect(t, "1")
		testkit.Await(t, "an age", func() bool { return monitor.Cursor().WindowAge > 0 })
		r.Confirm(e.position + 1)
		testkit.Await(t, "no age", func() bool {
			_, _, err := r.next()
			must.OK(t, err)
			return monitor.Cursor().WindowAge == 0
		})
	})
}

// TestColumnIsDropped: the queries name each column whose values can be large. When one is gone, a new session begins, and nothing holds.
func TestColumnIsDropped(t *testing.T) {
	t.Parallel()
	dsn := database(t, 0)
	db := testkit.Connect(t, dsn)
	testkit.ExecOn(t, db, "alter table outbox_events add note text")
	opt := options(t, dsn, "one")
	opt.LongMessage = 1 << 20
	r := read(open(t, opt))
	testkit.ExecOn(t, db, "alter table outbox_events drop note")
	testkit.ExecOn(t, db, insertSQL, "a", 1)
	if err := r.ends(t); !errors.Is(err, slot.ErrAltered) {
		t.Errorf("the session has ended with: %v", err)
	}
	if e := read(open(t, opt)).await(t); e.version != "1" {
		t.Errorf("the next session gives %v", e)
	}
}
