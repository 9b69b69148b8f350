package outbox

import (
	"context"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

const (
	noEvent = "23000"
	// guardObjects counts the triggers and functions of all guards.
	guardObjects = `select ((select count(*) from pg_trigger where tgname ~ '^walpost_(require_)?event')
	                      + (select count(*) from pg_proc where proname ~ '_walpost_event$'))::text`
)

// session opens a connection in autocommit mode.
func (b *bench) session() *pgx.Conn {
	conn := must(pgx.Connect(b.ctx, b.dsn))
	b.Cleanup(func() { _ = conn.Close(context.Background()) })
	return conn
}

// guardRig has the table orders, and the outbox events.
type guardRig struct {
	*bench
	conn *pgx.Conn
}

func newGuardRig(t *testing.T) guardRig {
	b := setup(t)
	b.exec(`create table events (id int); create table orders (id int, state text, doc json, old int); insert into orders values (1, 'new', '{}')`)
	return guardRig{b, b.session()}
}

// require runs the statements up to the first error, and compares its SQLSTATE.
func (r guardRig) require(want string, o RequireEventOptions) {
	r.Helper()
	if o.Outboxes == nil {
		o.Outboxes = []string{"events"}
	}
	r.runAll(want, must(RequireEventStatements(o)))
}

// run is runAll for a script, in which CHANGE and EVENT stand for statements.
func (r guardRig) run(want, script string) {
	r.Helper()
	expand := strings.NewReplacer("CHANGE", "update orders set state = gen_random_uuid()", "EVENT", "insert into events values (1)")
	r.runAll(want, strings.Split(expand.Replace(script), "; "))
}

func (r guardRig) runAll(want string, statements []string) {
	r.Helper()
	var err error
	for _, statement := range statements {
		if _, err = r.conn.Exec(r.ctx, statement); err != nil {
			must(r.conn.Exec(r.ctx, "rollback"))
			break
		}
	}
	if sqlState(err) != want {
		r.Errorf("%.80q: got %v, want SQLSTATE %q", statements, err, want)
	}
}

func TestRequireEventJudgesTransactions(t *testing.T) {
	t.Parallel()
	r := newGuardRig(t)
	r.require("", RequireEventOptions{Table: "orders", Columns: []string{"state", "doc"}})
	r.exec(`create function emit() returns void language sql security definer set search_path = public as 'insert into events values (1)';
		grant insert on events to pg_monitor; grant update on orders to pg_monitor`)
	for _, script := range []string{
		"begin; CHANGE; EVENT; commit",
		"begin; EVENT; CHANGE; delete from events; commit",
		"begin; CHANGE; savepoint s; EVENT; release s; commit",
		"begin; savepoint s; CHANGE; rollback to s; commit",
		"begin; CHANGE; select emit(); commit",
		"begin; set local role pg_monitor; CHANGE; EVENT; commit",
		"with c as (CHANGE) EVENT",
		"update orders set state = state, doc = doc, old = 1",
		"begin; set local walpost.require_event = off; CHANGE; alter table orders add note text; commit",
		"begin; set local walpost.require_event = false; delete from orders; insert into orders values (1); commit",
		"begin; set local walpost.require_event = 'OFF'; CHANGE; commit",
		"begin; set local walpost.require_event = warn; CHANGE; EVENT; commit",
		"begin; set local session_replication_role = replica; CHANGE; commit",
		"begin; set local check_function_bodies = false; select set_config('search_path', '', true); insert into public.orders values (3); commit",
	} {
		r.run("", script)
	}
	for _, script := range []string{
		"EVENT; CHANGE",
		"begin; set local check_function_bodies = false; insert into orders values (2); commit",
		"begin; select set_config('search_path', '', true); insert into public.orders values (2); commit",
		"begin; set local walpost.require_event = notice; CHANGE; commit",
		"begin; CHANGE; savepoint s; EVENT; rollback to s; commit",
		"begin; CHANGE; insert into events select 1 where false; commit",
		"update orders set doc = '[]'",
		"update orders set state = null",
		"insert into orders values (2)",
		"delete from orders",
	} {
		r.run(noEvent, script)
	}
	r.require("", RequireEventOptions{Table: "orders"})
	r.run("", "update orders set doc = doc")
	r.run(noEvent, "update orders set old = 2")
}

func TestRequireEventAfterDroppingAColumn(t *testing.T) {
	t.Parallel()
	r := newGuardRig(t)
	r.require("", RequireEventOptions{Table: "orders", Columns: []string{"id", "state", "doc", "old", "state"}})
	r.run("2BP01", "alter table orders drop id")
	r.run("", "alter table orders drop id cascade, drop doc cascade, add note text; update orders set note = 'unlisted'")
	r.run(noEvent, "CHANGE")
	r.run(noEvent, "update orders set old = 1")
	r.run("", "begin; CHANGE; EVENT; commit")

	r.require("", RequireEventOptions{Table: "orders", Columns: []string{"state", "note"}})
	r.run("", "update orders set old = 1")
	r.require("", RequireEventOptions{Table: "orders", Remove: true})
	r.expect("0", guardObjects)
}

func TestRequireEventWarnsOncePerTransaction(t *testing.T) {
	t.Parallel()
	r := newGuardRig(t)
	r.require("", RequireEventOptions{Table: "orders", Warn: true})
	warnings := 0
	cfg := must(pgx.ParseConfig(r.dsn))
	cfg.OnNotice = func(*pgconn.PgConn, *pgconn.Notice) { warnings++ }
	r.conn = must(pgx.ConnectConfig(r.ctx, cfg))
	defer func() { _ = r.conn.Close(r.ctx) }()
	r.run("", "insert into orders values (2), (3); CHANGE; begin; CHANGE; EVENT; commit")
	if warnings != 2 {
		t.Errorf("%d warnings, want 2", warnings)
	}
}

func TestRequireEventRefusesBadTargets(t *testing.T) {
	t.Parallel()
	r := newGuardRig(t)
	r.exec("create view open_orders as table orders")
	r.require("42P01", RequireEventOptions{Table: "none"})
	r.require("42P01", RequireEventOptions{Table: "none", Remove: true})
	r.require("42P01", RequireEventOptions{Table: "orders", Outboxes: []string{"events", "none"}})
	r.require("42703", RequireEventOptions{Table: "orders", Columns: []string{"state", "xmin"}})
	for _, table := range []string{"open_orders", "public.events", "walpost.aggregate_versions"} {
		r.require("42809", RequireEventOptions{Table: table})
	}
	// An open transaction has an event that no trigger has noted, so no guard may appear before it ends.
	must(r.session().Exec(r.ctx, "begin; insert into events values (1)"))
	statements := must(RequireEventStatements(RequireEventOptions{Table: "orders", Outboxes: []string{"events"}}))
	r.runAll("55P03", statements)
	r.runAll("55000", statements[1:])
	r.expect("0", guardObjects)
}

func TestRequireEventKeepsGuardsApart(t *testing.T) {
	t.Parallel()
	r := newGuardRig(t)
	r.exec("create schema b; create table b.events (id int); create table carts (id int); create table items (id int)")
	both := []string{"events", "b.events"}
	r.require("", RequireEventOptions{Table: "orders"})
	r.require("", RequireEventOptions{Table: "items"})
	r.require("", RequireEventOptions{Table: "carts", Outboxes: both})
	r.run(noEvent, "begin; CHANGE; insert into b.events values (1); commit")
	r.run("", "begin; insert into carts values (1); insert into b.events values (1); commit; begin; delete from carts; EVENT; commit")
	r.require("", RequireEventOptions{Table: "carts", Outboxes: both, Remove: true})
	r.require("", RequireEventOptions{Table: "items", Remove: true})
	r.run("", "insert into items values (1); begin; CHANGE; EVENT; commit")

	r.run(noEvent, "alter table events rename to archive; create table events (id int); begin; CHANGE; EVENT; commit")
	r.require("", RequireEventOptions{Table: "orders"})
	r.run("", "begin; CHANGE; EVENT; commit; drop table orders")
	r.require("", RequireEventOptions{Table: "orders", Remove: true})
	r.expect("0", guardObjects)
}

func TestRequireEventAfterRenames(t *testing.T) {
	t.Parallel()
	r := newGuardRig(t)
	r.require("", RequireEventOptions{Table: "orders"})
	r.exec("alter table orders rename to sales; alter table events rename to news")
	r.run(noEvent, "delete from sales")
	r.run("", "begin; delete from sales; insert into news values (1); commit")
	r.require("", RequireEventOptions{Table: "sales", Outboxes: []string{"news"}, Remove: true})
	r.expect("0", guardObjects)
}

// The predefined roles stand for the tables' owners.
func TestRequireEventInstalledByAnAdministrator(t *testing.T) {
	t.Parallel()
	r := newGuardRig(t)
	r.exec(`alter default privileges revoke execute on functions from public; grant create on schema public to public;
		alter table events owner to pg_monitor; alter table orders owner to pg_monitor;
		create table carts (id int) partition by list (id); alter table carts owner to pg_signal_backend`)
	r.require("", RequireEventOptions{Table: "orders"})
	r.run("", "set role pg_monitor")
	r.require("", RequireEventOptions{Table: "orders", Warn: true})
	r.run("", "CHANGE; reset role")

	// Neither of two owners may control code that runs on the other's table.
	for _, table := range []string{"carts", "orders"} {
		r.require("", RequireEventOptions{Table: table})
		r.expect("true", "select (pg_get_userbyid(proowner) = current_user)::text from pg_proc where proname = 'events_walpost_event'")
	}
	r.run("", "set role pg_signal_backend; create table part partition of carts default")
}

func TestRequireEventOnPartitionsWithOddNames(t *testing.T) {
	t.Parallel()
	r := newGuardRig(t)
	const odd = `A'"\$walpost$ $$ %s {table}.`
	table := pgx.Identifier{odd}.Sanitize()
	outbox := pgx.Identifier{odd + "events"}.Sanitize()
	r.exec("create table " + table + " (id int, " + table + " json) partition by list (id)")
	r.exec("create table " + outbox + " (id int) partition by list (id)")
	r.exec("create table part partition of " + table + " default; insert into part values (1)")
	r.exec("create table day partition of " + outbox + " default")
	for _, columns := range [][]string{nil, {odd}} {
		r.exec("alter table day disable trigger user")
		r.require("", RequireEventOptions{Table: table, Columns: columns, Outboxes: []string{outbox}})
		// pg_dump writes this definition.
		dumped := r.text("select pg_get_triggerdef(oid) from pg_trigger where tgname = 'walpost_require_event_update' and tgparentid = 0")
		r.exec("drop trigger walpost_require_event_update on " + table + "; " + dumped)
		change := "update part set " + table + " = to_json(random())"
		r.run(noEvent, change)
		r.run("", "update part set id = id; begin; "+change+"; insert into day values (1); commit")
	}
	r.require("42809", RequireEventOptions{Table: "day", Outboxes: []string{outbox}})
	r.require("", RequireEventOptions{Table: table, Outboxes: []string{outbox}, Remove: true})
	r.expect("0", guardObjects)
}
