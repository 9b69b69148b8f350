package poll_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/relay/poll"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot/catalog"
)

// marked has an outbox whose rows have marks.
func marked(t *testing.T) (db *pgx.Conn, opt poll.Options) {
	t.Helper()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	db = testkit.Connect(t, dsn)
	testkit.ExecOn(t, db, `create table outbox_events (id bigserial primary key, event_id uuid, aggregate_type text, aggregate_id text, aggregate_version bigint, event_type text,
		payload jsonb, occurred_at timestamptz, published_at timestamptz, copied_at timestamptz)`)
	initialise(t, dsn, setup.Desired{MarkColumn: "published_at"})
	opt = options(t, dsn, "one")
	opt.Marks = "published_at"
	return db, opt
}

// TestOneCursorForMarks: with a second one, each of the two relays would publish a part of the rows, and the other one would not miss it.
func TestOneCursorForMarks(t *testing.T) {
	t.Parallel()
	db, opt := marked(t)
	refused := func(err error) {
		t.Helper()
		if !errors.Is(err, catalog.ErrUnfit) || !strings.Contains(err.Error(), `"walpost.poll"`) || !strings.Contains(problem.Hint(err), "--source poll --slot walpost;") {
			t.Errorf("a second cursor for the same marks: %v, hint %q", err, problem.Hint(err))
		}
	}
	second := setup.Desired{Source: setup.Marks, Slot: "second.poll", Tables: []catalog.Table{table}, MarkColumn: "published_at"}
	_, err := setup.Install(t.Context(), opt.Config, second)
	refused(err)

	testkit.ExecOn(t, db, poll.CreateSQL("printed.poll", table, "published_at", "(select system_identifier::text from pg_control_system())"))
	open(t, opt).Abort()
	printed := opt
	printed.Cursor = "printed.poll"
	_, err = poll.Open(t.Context(), printed)
	refused(err)
	open(t, opt).Abort() // it goes on

	second.MarkColumn = "copied_at"
	if _, err := setup.Install(t.Context(), opt.Config, second); err != nil {
		t.Errorf("with marks of its own: %v", err)
	}
}

// unmarked are the versions of the rows without a mark.
func unmarked(t *testing.T, db *pgx.Conn) (versions string) {
	t.Helper()
	must.OK(t, db.QueryRow(t.Context(), "select coalesce(string_agg(aggregate_version::text, ' ' order by id), '') from outbox_events where published_at is null").Scan(&versions))
	return versions
}

// TestMarkNeedsThePathOfTheRole: a trigger of the table names others without a schema, also one that waits for the commit.
func TestMarkNeedsThePathOfTheRole(t *testing.T) {
	t.Parallel()
	db, opt := marked(t)
	testkit.ExecOn(t, db, "create table audit_log (id bigint)")
	testkit.ExecOn(t, db, "create function audit() returns trigger language plpgsql as $$ begin insert into audit_log values (new.id); return null; end $$")
	testkit.ExecOn(t, db, "create trigger audit after update on outbox_events for each row execute function audit()")
	testkit.ExecOn(t, db, "create constraint trigger audit_late after update on outbox_events deferrable initially deferred for each row execute function audit()")
	r := read(open(t, opt))
	testkit.ExecOn(t, db, insertSQL, "a", 1)
	r.Confirm(r.await(t).position + 1)
	testkit.Await(t, "the mark", func() bool { return unmarked(t, db) == "" })
}

// TestRowsWithoutAMark: what keeps published rows from getting their marks does not keep new rows from being published. The position of
// each stays, so that a later session knows it again.
func TestRowsWithoutAMark(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ begin, end, left, says string }{
		"one is locked": {"begin; select from outbox_events where aggregate_version = 2 for update", "rollback", "2", ""},
		"a trigger fails": {
			`create function refuse() returns trigger language plpgsql as $$ begin raise 'rows stay as they are'; end $$;
			 create trigger refuse before update on outbox_events for each row execute function refuse()`,
			"drop trigger refuse on outbox_events", "1 2 3", "rows stay as they are",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db, opt := marked(t)
			other := testkit.Connect(t, opt.Config.ConnString())
			testkit.ExecOn(t, db, insertManySQL, 1, 3)
			testkit.ExecOn(t, other, test.begin)
			var monitor poll.Monitor
			r := read(open(t, opt))
			monitor.Follow(r.Stream)
			var rows []event
			for range 3 {
				rows = append(rows, r.await(t))
			}
			r.Confirm(rows[2].position + 1)
			testkit.Await(t, "the other marks", func() bool {
				err := monitor.Unmarked()
				return unmarked(t, db) == test.left && (test.says == "" || err != nil && strings.Contains(err.Error(), test.says) && strings.Contains(problem.Hint(err), `where "id" = 1`))
			})
			testkit.ExecOn(t, db, insertSQL, "a", 4)
			if e := r.await(t); e.version != "4" || e.position != rows[2].position+1 {
				t.Errorf("got %v", e)
			}
			r.Abort()
			r = read(open(t, opt))
			monitor.Follow(r.Stream)
			first := r.await(t)
			if test.left[:1] != first.version || first.position != rows[0].position+pglogrepl.LSN(first.version[0]-'1') {
				t.Errorf("the next session begins with %v", first)
			}
			r.Confirm(rows[2].position + 2)
			testkit.ExecOn(t, other, test.end)
			testkit.Await(t, "all marks", func() bool {
				_, _, err := r.next()
				must.OK(t, err)
				return unmarked(t, db) == "" && monitor.Unmarked() == nil
			})
		})
	}
}

// TestManyRowsWithoutAMark: when marks work again, all published rows get theirs, also where no more events come. As long as they do not,
// and new rows have to wait for that, the session ends with the reason.
func TestManyRowsWithoutAMark(t *testing.T) {
	t.Parallel()
	db, opt := marked(t)
	testkit.ExecOn(t, db, `create function refuse() returns trigger language plpgsql as $$ begin raise 'rows stay as they are'; end $$;
		create trigger refuse before update on outbox_events for each row execute function refuse()`)
	opt.ConfirmInterval = time.Millisecond
	r := read(open(t, opt))
	publish := func(rows int) error { // until all are, or nothing comes any more
		testkit.ExecOn(t, db, insertManySQL, 1, rows)
		for range rows {
			e, ok, err := r.next()
			for looks := 1; err == nil && !ok && looks < 4; looks++ {
				e, ok, err = r.next()
			}
			if err != nil || !ok {
				return err
			}
			r.Confirm(e.position + 1)
		}
		return nil
	}
	must.OK(t, publish(1200)) // more than a statement marks
	var monitor poll.Monitor
	monitor.Follow(r.Stream)
	testkit.Await(t, "the problem", func() bool {
		_, _, err := r.next()
		must.OK(t, err)
		return monitor.Unmarked() != nil
	})
	for range 6 { // what was confirmed is written by now
		_, _, err := r.next()
		must.OK(t, err)
	}
	testkit.ExecOn(t, db, "alter table outbox_events disable trigger refuse")
	for looks := 0; unmarked(t, db) != ""; looks++ {
		if _, _, err := r.next(); err != nil || looks == 20 {
			t.Fatalf("after %d looks there are rows without a mark: %v", looks, err)
		}
	}
	testkit.ExecOn(t, db, "alter table outbox_events enable trigger refuse")
	if err := publish(15_000); err == nil || !strings.Contains(err.Error(), "rows stay as they are") {
		t.Errorf("new rows wait, and the session says: %v", err)
	}
}

// TestMarksInPartitions: no index makes the numbers unique, and the mark moves a row. A row that has the number of a
// published one gets no mark until it is published itself.
func TestMarksInPartitions(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	db := testkit.Connect(t, dsn)
	testkit.ExecOn(t, db, `create table outbox_events (id bigserial, event_id uuid, aggregate_type text, aggregate_id text, aggregate_version bigint, event_type text,
		payload jsonb, occurred_at timestamptz, published_at timestamptz) partition by list (published_at);
		create table fresh partition of outbox_events for values in (null); create table old partition of outbox_events default`)
	initialise(t, dsn, setup.Desired{MarkColumn: "published_at"})
	opt := options(t, dsn, "one")
	opt.Marks = "published_at"
	testkit.ExecOn(t, db, insertManySQL, 1, 2)
	for _, want := range []struct{ read, left string }{{"1 2", "3 4"}, {"3 4", ""}} {
		r := read(open(t, opt))
		last := r.expect(t, strings.Fields(want.read)...)
		if want.left != "" {
			testkit.ExecOn(t, db, "alter sequence outbox_events_id_seq restart")
			testkit.ExecOn(t, db, insertManySQL, 3, 4)
		}
		r.Confirm(last.position + 1)
		must.OK(t, r.Close(t.Context()))
		if got := unmarked(t, db); got != want.left {
			t.Fatalf("after %s: without a mark: %q, want %q", want.read, got, want.left)
		}
	}
}
