package setup

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot"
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

var polledOptions = Options{Slot: "walpost.poll", Tables: []slot.Table{{Schema: "public", Name: strings.Trim(polledName, `"`)}}}

func initPoll(t *testing.T, dsn string) (*Result, error) {
	cfg, err := pg.ParseDSN(pg.Pooled(dsn))
	if err != nil {
		return nil, err
	}
	return Poll(t.Context(), cfg, polledOptions)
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
		printed bool
		indexes int
	}{
		"plain":               {plainSQL, false, 2},
		"partitioned":         {nestedSQL, false, 8},
		"plain printed":       {plainSQL, true, 2},
		"partitioned printed": {nestedSQL, true, 8},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if _, err := exec.LookPath("psql"); tc.printed && err != nil {
				t.Skip(err)
			}
			dsn := testkit.Postgres(t, 0).NewDB(t)
			script, err := PollSQL(polledOptions)
			must.OK(t, err)
			run := func() error {
				if !tc.printed {
					_, err := initPoll(t, dsn)
					return err
				}
				cmd := exec.CommandContext(t.Context(), "psql", "-Xq", dsn)
				cmd.Stdin = strings.NewReader(script)
				cmd.Stderr = t.Output()
				return cmd.Run()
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

func TestCreateTableScriptRefusesToIndexRows(t *testing.T) {
	t.Parallel()
	db := testkit.Connect(t, testkit.Postgres(t, 0).NewDB(t))
	testkit.ExecOn(t, db, "create table filled (seq bigserial); insert into filled default values")
	script, err := PollSQL(Options{Slot: "walpost.poll", Tables: []slot.Table{{Schema: "public", Name: "filled"}}, CreateTables: true})
	must.OK(t, err)
	if _, err := db.Exec(t.Context(), script); pg.SQLState(err) != pgerrcode.ObjectInUse {
		t.Errorf("got %v", err)
	}
}

// TestPollScriptWithoutPsql follows the manual's steps with a driver.
func TestPollScriptWithoutPsql(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../" + plainScriptPage)
	must.OK(t, err)
	_, preparation, _ := strings.Cut(string(page), "```sql\n")
	preparation, _, _ = strings.Cut(preparation, "```")
	table := slot.Table{Schema: "public", Name: "outbox_events"}
	script, err := PollSQL(Options{Slot: "walpost.poll", Tables: []slot.Table{table}})
	must.OK(t, err)
	_, script, _ = strings.Cut(script, "\nbegin;")
	script = "begin;" + script

	for name, filled := range map[string]bool{"empty": false, "filled": true} {
		t.Run(name, func(t *testing.T) {
			db := testkit.Connect(t, testkit.Postgres(t, 0).NewDB(t))
			testkit.ExecOn(t, db, "create table outbox_events (seq bigserial)")
			if filled {
				testkit.ExecOn(t, db, "insert into outbox_events default values")
				if _, err := db.Exec(t.Context(), script); pg.SQLState(err) != pgerrcode.ObjectInUse {
					t.Fatalf("before the preparation: %v", err)
				}
				testkit.ExecOn(t, db, "rollback")
				for statement := range strings.Lines(preparation) {
					testkit.ExecOn(t, db, statement)
				}
			}
			testkit.ExecOn(t, db, script)
			testkit.ExecOn(t, db, "insert into outbox_events default values")
			testkit.ExecOn(t, db, script) // as for an upgrade
			has, err := lacking(t.Context(), db, table, "")
			must.OK(t, err)
			if !has.IsPrepared() {
				t.Errorf("the table has %+v", has)
			}
			if n := selectOne[int](t, db, "select count(*) from outbox_events where tx > '3'"); n != 1 {
				t.Errorf("%d rows count as new, want 1", n)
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
		if len(result.Gaps) != gaps || result.MaybePolled != warns || result.CommentError != nil {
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
	if pg.SQLState(result.CommentError) != pgerrcode.InsufficientPrivilege {
		t.Errorf("as a role that does not own the table: %+v", result)
	}
}
