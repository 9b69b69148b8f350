package setup

import (
	"strings"
	"testing"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot/catalog"
)

const (
	polledName = `"Out'$walpost$%s"`
	plainSQL   = `create table ` + polledName + ` (seq bigserial, n int)`
	fillSQL    = `insert into ` + polledName + ` (n) values (1), (2)`
	nestedSQL  = plainSQL + ` partition by list (n);
create table one partition of ` + polledName + ` for values in (1);
create table rest partition of ` + polledName + ` default partition by list (n);
create table two partition of rest default`
)

var polledOptions = Desired{Source: Window, Slot: "walpost.poll", Tables: []catalog.Table{{Schema: "public", Name: strings.Trim(polledName, `"`)}}}

func initPoll(t *testing.T, dsn string) (*Report, error) {
	cfg, err := pg.ParseDSN(pg.Pooled(dsn))
	if err != nil {
		return nil, err
	}
	return Install(t.Context(), cfg, polledOptions)
}

func selectOne[T any](t *testing.T, db *pgx.Conn, sql string) (value T) {
	t.Helper()
	must.OK(t, db.QueryRow(t.Context(), sql).Scan(&value))
	return value
}

// TestPollLetsWritersPass inserts while init waits for its lock and while it builds an index. It then interrupts the
// build, which the next run must repair.
func TestPollLetsWritersPass(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		table   string
		indexes int
	}{
		"plain":       {plainSQL, 2},
		"partitioned": {nestedSQL, 8},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dsn := testkit.Postgres(t, 0).NewDB(t)
			run := func() error {
				_, err := initPoll(t, dsn)
				return err
			}
			db := testkit.Connect(t, dsn)
			writer := testkit.Connect(t, dsn)
			reader := testkit.Connect(t, dsn)
			testkit.ExecOn(t, db, tc.table+"; set lock_timeout = '5s'")
			testkit.ExecOn(t, writer, "begin; "+fillSQL)
			testkit.ExecOn(t, reader, "begin isolation level repeatable read; select 1") // a concurrent build waits for it
			done := make(chan error, 1)
			go func() { done <- run() }()

			const waiting = " from pg_stat_activity where datname = current_database() and wait_event = "
			testkit.Await(t, "the wait for the lock", func() bool { return selectOne[bool](t, db, "select count(*) > 0"+waiting+"'relation'") })
			testkit.ExecOn(t, db, fillSQL)
			testkit.ExecOn(t, writer, "commit")
			testkit.Await(t, "the build", func() bool { return selectOne[bool](t, db, "select count(*) > 0"+waiting+"'virtualxid'") })
			testkit.ExecOn(t, db, fillSQL)
			testkit.ExecOn(t, db, "select pg_cancel_backend(pid)"+waiting+"'virtualxid'")
			if testkit.Receive(t, "the interrupted run", done) == nil {
				t.Fatal("the interrupted run succeeded")
			}
			testkit.ExecOn(t, reader, "commit")

			must.OK(t, run())
			must.OK(t, run())
			const indexes = "select count(*) from pg_index i join pg_class c on c.oid = indexrelid where relnamespace = 'public'::regnamespace"
			for sql, want := range map[string]int{
				indexes:                     tc.indexes,
				indexes + " and indisvalid": tc.indexes,
				// A concurrent build creates the index and validates it in different transactions.
				indexes + " and relkind = 'i' and i.xmin = (select xmin from pg_attribute where attrelid = c.oid)": 0,
				"select count(*) from walpost.gap":                                             0,
				"select count(*) from pg_description where description = 'Polled by walpost.'": 1,
			} {
				if got := selectOne[int](t, db, sql); got != want {
					t.Errorf("%s: got %d, want %d", sql, got, want)
				}
			}
		})
	}
}

// TestPollScriptIsPlainSQL sends the script to a filled table: whole, trimmed, and after the concurrent statements
// of the manual and of its own warning.
func TestPollScriptIsPlainSQL(t *testing.T) {
	t.Parallel()
	concurrent := manual.Read(t, "polling.md", "Setting up polling with a migration tool").Block("add column tx")
	script, warnings, err := Script(Desired{Source: Window, Slot: "walpost.poll", Tables: outboxEvents})
	must.OK(t, err)
	_, hint, _ := strings.Cut(warnings[0].Hint(), "): ")
	for name, statements := range map[string][]string{
		"whole":   {script},
		"trimmed": {script[strings.Index(script, "\nbegin;"):]},
		"manual":  append(strings.Split(concurrent, ";"), script),
		"hint":    append(strings.Split(hint, ";"), script),
	} {
		t.Run(name, func(t *testing.T) {
			db := testkit.Connect(t, testkit.Postgres(t, 0).NewDB(t))
			const insert = "insert into outbox_events default values"
			testkit.ExecOn(t, db, "create table outbox_events (seq bigserial); "+insert)
			for _, statement := range append(statements, insert, script) { // the second script is an upgrade
				testkit.ExecOn(t, db, statement)
			}
			has, err := polledColumns(t.Context(), db, outboxEvents[0], "")
			must.OK(t, err)
			indexes := selectOne[int](t, db, "select count(*) from pg_indexes where tablename = 'outbox_events'")
			newRows := selectOne[int](t, db, "select count(*) from outbox_events where tx > '3'")
			if !has.Prepared || indexes != 2 || newRows != 1 {
				t.Errorf("the table has %+v, %d indexes and %d new rows", has, indexes, newRows)
			}
		})
	}
}

func TestI9CommentProvesPolling(t *testing.T) {
	t.Parallel()
	server := testkit.Postgres(t, 0)
	dsn := server.NewDB(t)
	db := testkit.Connect(t, dsn)
	after := func(sql string, gaps int, warns bool) {
		t.Helper()
		testkit.ExecOn(t, db, sql)
		result, err := initPoll(t, dsn)
		must.OK(t, err)
		if len(result.Gaps) != gaps || (len(result.Warnings) > 0) != warns {
			t.Errorf("after %q: %+v", sql, result)
		}
	}
	const ownComment = "comment on column " + polledName + ".tx is 'It''s ours'"
	after(plainSQL+"; alter table "+polledName+" add tx xid8 not null default pg_current_xact_id(); "+fillSQL, 0, true)
	after(ownComment, 0, false) // a cursor without the comment, as earlier builds left it
	if got := selectOne[string](t, db, "select "+polledTable{Table: polledOptions.Tables[0]}.readCommentSQL()); got != "It's ours\nPolled by walpost." {
		t.Errorf("the comment is %q", got)
	}
	after("drop schema walpost cascade", 1, false)

	role := testkit.Unique("guest")
	database := db.Config().Database
	testkit.ExecOn(t, db, ownComment+"; drop schema walpost cascade; create role "+role+" login password 'x'; "+
		"grant create on database "+pg.QuoteIdent(database)+" to "+role+"; grant select on "+polledName+" to "+role)
	result, err := initPoll(t, server.DSNAs(database, role, "x"))
	must.OK(t, err)
	if len(result.Warnings) != 2 || pg.SQLState(result.Warnings[1]) != pgerrcode.InsufficientPrivilege {
		t.Errorf("as a role that does not own the table: %+v", result)
	}
}
