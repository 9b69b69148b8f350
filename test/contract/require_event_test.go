package contract

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/outbox"
)

var guardedTransactions = flag.Int("transactions", 2000, "size of TestRequireEventThroughPgBouncer")

// newGuardedArena returns an arena without Kafka, in which changes to the table account need an event.
func newGuardedArena(t *testing.T, e command) *arena {
	t.Helper()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	a := &arena{t: t, example: e, dsn: dsn, url: asURL(t, dsn), db: testkit.Connect(t, dsn), name: "unused"}
	_, err := outbox.Migrate(t.Context(), a.db, outbox.MigrateOptions{})
	must.OK(t, err)
	a.exec(`create table account (id text primary key, balance bigint not null default 0, version bigint not null default 0)`)
	a.exec(`insert into account (id) select 'acct-' || i from generate_series(0, $1 - 1) i`, accounts)
	guard, err := outbox.RequireEventStatements(outbox.RequireEventOptions{Table: "account", Columns: []string{"balance"}})
	must.OK(t, err)
	testkit.Exec(t, dsn, guard...)
	return a
}

// TestRequireEventWithFrameworks runs programs that make one correct deposit, and then one with each mistake: the event
// after the commit, on a second connection, and in autocommit mode. They fail unless the mistakes get SQLSTATE 23000.
func TestRequireEventWithFrameworks(t *testing.T) {
	tier.Long(t, tier.Compatible)
	t.Parallel()
	here, err := filepath.Abs("testdata")
	must.OK(t, err)
	for name, run := range map[string][]string{
		"Python SQLAlchemy": {"python3", filepath.Join(here, "guarded.py")},
		"Node.js":           {"node", filepath.Join(here, "guarded.mjs"), "{home}"},
		"Spring JPA":        {"java", "-XX:TieredStopAtLevel=1", "-cp", springClassPath, filepath.Join(here, "Guarded.java")},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := named(t, name)
			e.run = run
			a := newGuardedArena(t, e.prepare(t))
			u, err := url.Parse(a.url)
			must.OK(t, err)
			password, _ := u.User.Password()
			a.example.env = append(a.example.env, "SPRING_DATASOURCE_URL=jdbc:postgresql://"+u.Host+u.RequestURI(),
				"SPRING_DATASOURCE_USERNAME="+u.User.Username(), "SPRING_DATASOURCE_PASSWORD="+password)
			a.start().must(0)
			if n := a.number(`select sum(balance)::int from account`); n != 1 {
				t.Errorf("%d deposits have committed, want 1", n)
			}
		})
	}
}

// TestRequireEventWithDjango runs the migrations and tests of a project that follows docs/reference/require-event.md.
func TestRequireEventWithDjango(t *testing.T) {
	tier.Long(t, tier.Compatible)
	t.Parallel()
	guard, err := outbox.RequireEventStatements(outbox.RequireEventOptions{Table: "bank_account", Outboxes: []string{"bank_event"}})
	must.OK(t, err)
	e := pythonExample("Django", "-m", "django", "test", "bank.tests", "--noinput", "--settings=settings", "--pythonpath=testdata/django").prepare(t)
	env := append(e.env, "DATABASE_URL="+asURL(t, testkit.Postgres(t, 0).NewDB(t)), "GUARD_SQL="+strings.Join(guard, ";\n"))
	p := startProcess(t, env, e.run...)
	p.must(0)
	if strings.Contains(p.output(), "Ran 0 tests") {
		t.Errorf("no test has run:\n%s", p.output())
	}
}

// TestRequireEventThroughPgBouncer lets seven clients share three sessions. No correct transaction may be refused, and
// no event or waiver may count for the session's next transaction.
func TestRequireEventThroughPgBouncer(t *testing.T) {
	tier.Long(t, tier.Compatible)
	t.Parallel()
	a := newGuardedArena(t, command{})
	a.exec(`create table events (account text)`)
	guard, err := outbox.RequireEventStatements(outbox.RequireEventOptions{Table: "account", Outboxes: []string{"events"}})
	must.OK(t, err)
	testkit.Exec(t, a.dsn, guard...)
	through := testkit.PgBouncer(t, a.dsn)
	var clients sync.WaitGroup
	for client := range accounts {
		conn := testkit.Connect(t, through)
		clients.Go(func() { runRandomTransactions(t, conn, client) })
	}
	clients.Wait()
}

// runRandomTransactions commits one client's share of the correct transactions, with incorrect ones between them.
func runRandomTransactions(t *testing.T, conn *pgx.Conn, client int) {
	random := rand.New(rand.NewPCG(1, uint64(client)))
	for committed := 0; committed*accounts < *guardedTransactions; {
		statements, correct := drawTransaction(random, client)
		_, err := conn.Exec(t.Context(), strings.Join(statements, "; "))
		if correct && err != nil || !correct && pg.SQLState(err) != "23000" {
			t.Errorf("%q, correct: %t, got %v", statements, correct, err)
			return
		}
		if correct {
			committed++
		}
	}
}

// drawTransaction returns random statements with nested savepoints, and whether the guard must let them commit.
func drawTransaction(random *rand.Rand, client int) (statements []string, correct bool) {
	type state struct{ changed, announced, waived bool }
	var now state
	var saved []state
	statements = []string{"begin"}
	for range 3 + random.IntN(8) {
		switch n := random.IntN(24); {
		case n < 6:
			statements = append(statements, fmt.Sprintf("update account set balance = balance + 1 where id = 'acct-%d'", client))
			now.changed = now.changed || !now.waived
		case n < 12:
			statements = append(statements, fmt.Sprintf("insert into events values ('acct-%d')", client))
			now.announced = true
		case n == 12:
			statements = append(statements, "set local walpost.require_event = off")
			now.waived = true
		case n < 16 || len(saved) == 0:
			statements = append(statements, "savepoint s")
			saved = append(saved, now)
		case n < 20:
			statements = append(statements, "rollback to s")
			now = saved[len(saved)-1]
		default:
			statements = append(statements, "release s")
			saved = saved[:len(saved)-1]
		}
	}
	return append(statements, "commit"), now.announced || !now.changed
}

// TestRequireEventLetsADumpBeRestored reads the dump through a pipe. It then lacks the tables' sizes, and
// pg_restore --jobs creates the parent's triggers before it has loaded the partitions.
func TestRequireEventLetsADumpBeRestored(t *testing.T) {
	tier.Long(t, tier.Compatible)
	t.Parallel()
	server := testkit.Postgres(t, 0)
	run := func(tool string, args ...string) []byte {
		path, err := server.Server.Tool(t.Context(), tool)
		must.OK(t, err)
		cmd := exec.CommandContext(t.Context(), path, args...)
		cmd.Stderr = t.Output()
		output, err := cmd.Output()
		must.OK(t, err)
		return output
	}
	source := server.NewDB(t)
	testkit.Exec(t, source, `create table outbox_events (id int);
		create table orders (id int primary key, status text, total int) partition by hash (id)`)
	for i := range 12 {
		testkit.Exec(t, source, fmt.Sprintf("create table orders_%d partition of orders for values with (modulus 12, remainder %[1]d)", i))
	}
	testkit.Exec(t, source, "insert into orders select generate_series(1, 12000)")
	guard, err := outbox.RequireEventStatements(outbox.RequireEventOptions{Table: "orders", Columns: []string{"status", "total"}})
	must.OK(t, err)
	testkit.Exec(t, source, guard...)
	dump := filepath.Join(t.TempDir(), "dump")
	must.OK(t, os.WriteFile(dump, run("pg_dump", "--format=custom", source), 0o600))

	target := server.NewDB(t)
	conn := testkit.Connect(t, target)
	for _, mode := range []string{"--jobs=4", "--data-only"} {
		run("pg_restore", mode, "--dbname", target, dump)
		var rows int
		must.OK(t, conn.QueryRow(t.Context(), "select count(*) from orders").Scan(&rows))
		if rows != 12000 {
			t.Errorf("%s restored %d rows, want 12000", mode, rows)
		}
		for _, change := range []string{"insert into orders values (0)", "update orders set total = 1 where id = 1"} {
			if _, err := conn.Exec(t.Context(), change); pg.SQLState(err) != "23000" {
				t.Errorf("%q after %s: %v, want SQLSTATE 23000", change, mode, err)
			}
		}
		testkit.ExecOn(t, conn, "truncate orders")
	}
}
