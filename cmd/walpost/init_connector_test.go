package main

import (
	"cmp"
	"net"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestInitWithAConnector: init reports what it did to the publication, and changes none if it fails. Then the
// application deletes its rows, as is usual with Debezium.
func TestInitWithAConnector(t *testing.T) {
	t.Parallel()
	dsn, name := testkit.Postgres(t, 0).NewDB(t), testkit.Unique("connector")
	db := testkit.Connect(t, dsn)
	const converter = "org.apache.kafka.connect.storage.StringConverter"
	file := takeoverFile(t, "publication.autocreate.mode", "filtered", "publication.name", "p", "slot.name", name, "table.include.list", "public.outbox.*",
		"key.converter", converter, "value.converter", converter)
	walpost := func(args ...string) (code int, output string) {
		got := execute(t, []string{"WALPOST_DSN=" + dsn, "WALPOST_ADMIN_LISTEN=off"}, append(args, "--debezium", file)...)
		return got.code, strings.Join(strings.Fields(got.stdout+got.stderr), " ")
	}
	const columns = " (id uuid, aggregatetype text, aggregateid text, type text, payload jsonb)"
	for _, step := range []struct {
		sql, want string
		code      int
		published int
	}{
		{"create table outbox" + columns + "; create table child () inherits (outbox)", "inherits from the outbox table", 2, 0},
		{"drop table child", "created publication p it publishes only inserts, because table public.outbox has no usable replica identity", 0, 1},
		{"", "unchanged publication p", 0, 1},
		{"create table outbox2" + columns, `upgraded publication p added "public"."outbox2"`, 0, 2},
	} {
		testkit.ExecOn(t, db, step.sql)
		code, output := walpost("init")
		var published int
		must.OK(t, db.QueryRow(t.Context(), "select count(*) from pg_publication_rel").Scan(&published))
		if code != step.code || published != step.published || !strings.Contains(output, step.want) {
			t.Fatalf("exit code %d, %d tables published, want %+v:\n%s", code, published, step, output)
		}
	}

	const loses = "the application deletes the rows of public.outbox, so a lost slot loses events"
	if _, output := walpost("status"); strings.Contains(output, "deletes") {
		t.Errorf("before any delete: %s", output)
	}
	testkit.Exec(t, dsn, "insert into outbox (id) values (gen_random_uuid()); delete from outbox")
	testkit.Await(t, "status to show the deletes", func() bool {
		_, output := walpost("status")
		return strings.Contains(output, loses)
	})
	if code, output := walpost("recover", "--plan"); code != 0 || !strings.Contains(output, loses) {
		t.Errorf("recover --plan: exit code %d: %s", code, output)
	}
}

// TestInitWarnsOfNarrowing checks that init warns only where its publication covers less than Debezium's.
func TestInitWarnsOfNarrowing(t *testing.T) {
	t.Parallel()
	const converter = "org.apache.kafka.connect.storage.StringConverter"
	for _, c := range []struct {
		mode, before, updates string
		warns, notes          bool
	}{
		{mode: "all_tables", notes: true},
		{mode: "all_tables", updates: "fatal", warns: true},
		{mode: "all_tables", before: "create publication p for all tables with (publish = 'insert')"},
		{mode: "filtered"},
	} {
		dsn := testkit.Postgres(t, 0).NewDB(t)
		testkit.Exec(t, dsn, "create table outbox (id uuid primary key, aggregatetype text, aggregateid text, type text, payload jsonb)", c.before)
		file := takeoverFile(t, "publication.autocreate.mode", c.mode, "publication.name", "p", "slot.name", testkit.Unique("narrowed"),
			"transforms.outbox.table.op.invalid.behavior", cmp.Or(c.updates, "warn"),
			"table.include.list", "public.outbox", "key.converter", converter, "value.converter", converter)
		got := execute(t, []string{"WALPOST_DSN=" + dsn}, "init", "--debezium", file)
		if got.code != 0 || strings.Contains(got.stderr, "debezium.md#tables-created-later") != c.warns ||
			strings.Contains(got.stderr, "publication.name") != (c.warns || c.notes) {
			t.Errorf("%+v: %+v", c, got)
		}
	}
}

// TestPlanAndCheckBeforeGrants uses a role that may not use the schema walpost, beside another reader of all tables.
func TestPlanAndCheckBeforeGrants(t *testing.T) {
	t.Parallel()
	server := testkit.Postgres(t, 0)
	db := testkit.Connect(t, server.NewDB(t))
	name := testkit.Unique("connector")
	testkit.ExecOn(t, db, `create table outbox (id uuid primary key, aggregatetype text, aggregateid text, type text, payload jsonb);
		create publication p for all tables; create schema walpost; create table walpost.checkpoint ();
		create role `+name+` login replication password 'x'; grant select on outbox to `+name)
	for _, slot := range []string{name, name + "_lake"} {
		testkit.ExecOn(t, db, "select pg_create_logical_replication_slot('"+slot+"', 'pgoutput')")
	}
	const converter = "org.apache.kafka.connect.storage.StringConverter"
	file := takeoverFile(t, "publication.name", "p", "slot.name", name, "table.include.list", "public.outbox",
		"database.user", name, "key.converter", converter, "value.converter", converter)
	broker, err := net.Listen("tcp", "127.0.0.1:0")
	must.OK(t, err)
	must.OK(t, broker.Close()) // neither finding needs Kafka
	environ := []string{"WALPOST_DSN=" + server.DSNAs(db.Config().Database, name, "x"), "WALPOST_BROKERS=" + broker.Addr().String()}
	for grant, args := range map[string][]string{
		"--grant-relay " + name:         {"debezium", "takeover", file, "--plan"},
		"grant usage on schema walpost": {"check", "--debezium", file},
	} {
		got := execute(t, environ, args...)
		if !strings.Contains(got.stdout, grant) || !strings.Contains(got.stdout+got.stderr, name+"_lake") {
			t.Errorf("%s does not name the grant and the other slot: %+v", args[0], got)
		}
	}
}
