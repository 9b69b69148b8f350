package setup

import (
	"io/fs"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/outbox"
)

// selectText returns the only value of a query.
func selectText(t *testing.T, conn *pgx.Conn, query string) string {
	t.Helper()
	var text string
	must.OK(t, conn.QueryRow(t.Context(), query).Scan(&text))
	return text
}

func TestOutboxScriptCreatesOrAdopts(t *testing.T) {
	t.Parallel()
	script, err := OutboxScript(outbox.SchemaOptions{Table: "outbox_events"})
	must.OK(t, err)
	conn := testkit.Connect(t, testkit.Postgres(t, 0).NewDB(t))
	testkit.ExecOn(t, conn, "create table outbox_events (id int)")
	_, err = conn.Exec(t.Context(), script)
	if pg.SQLState(err) != "42P07" {
		t.Fatalf("beside a foreign table: got %v, want duplicate_table", err)
	}

	testkit.ExecOn(t, conn, "drop table outbox_events;"+script+script)
	_, err = conn.Exec(t.Context(), "truncate outbox_events")
	if pg.SQLState(err) != "23001" {
		t.Errorf("truncate: got %v, want restrict_violation", err)
	}

	testkit.ExecOn(t, conn, "drop table outbox_events; drop schema walpost cascade")
	_, err = outbox.Migrate(t.Context(), conn, outbox.MigrateOptions{})
	must.OK(t, err)
	// This role may neither create nor change anything.
	testkit.ExecOn(t, conn, "set role pg_monitor;"+script)
}

func TestConsumerScriptUpgradesEveryOlderVersion(t *testing.T) {
	t.Parallel()
	script, err := ConsumerScript("")
	must.OK(t, err)
	files, err := outbox.FS(outbox.SchemaOptions{Parts: outbox.Consumption})
	must.OK(t, err)
	names, err := fs.Glob(files, "*")
	must.OK(t, err)
	const objectsSQL = `select string_agg(name, ' ' order by name) from (
		select relname || '.' || attname from pg_class c join pg_attribute on attrelid = c.oid where relnamespace = 'inbox'::regnamespace
		union all select proname from pg_proc where pronamespace = 'inbox'::regnamespace) objects (name)`
	conn := testkit.Connect(t, testkit.Postgres(t, 0).NewDB(t))
	testkit.ExecOn(t, conn, "create schema inbox; set search_path = inbox;"+script)
	want := selectText(t, conn, objectsSQL)
	var older string
	for _, name := range names {
		step, err := fs.ReadFile(files, name)
		must.OK(t, err)
		older += string(step)
		testkit.ExecOn(t, conn, "drop schema inbox cascade; create schema inbox;"+older+script)
		if got := selectText(t, conn, objectsSQL); got != want {
			t.Errorf("after %s:\ngot  %s\nwant %s", name, got, want)
		}
	}
}

func TestConsumerScriptKeepsNewerVersionAndTimeout(t *testing.T) {
	t.Parallel()
	script, err := ConsumerScript("")
	must.OK(t, err)
	conn := testkit.Connect(t, testkit.Postgres(t, 0).NewDB(t))
	testkit.ExecOn(t, conn, "begin; set local lock_timeout = '7min';"+script)
	if got := selectText(t, conn, "show lock_timeout"); got != "7min" {
		t.Errorf("the transaction continues with lock_timeout %s", got)
	}

	next := selectText(t, conn, `select (max(substring(proname from '^walpost_version_(\d+)$')::int) + 1)::text from pg_proc`)
	testkit.ExecOn(t, conn, "create function walpost_version_"+next+"() returns void language sql as '';"+
		"create or replace function continue_at_first(for_consumer text) returns bigint language sql as 'select 77';"+script)
	if got := selectText(t, conn, "select continue_at_first('billing')::text"); got != "77" {
		t.Error("the script has replaced a newer version's function")
	}
}
