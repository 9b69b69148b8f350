package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestTablesOfOtherTools: what init and check report about a table that another tool manages, with walpost's own
// settings and with a connector's file. The catalogs of Citus and TimescaleDB are stand-ins.
func TestTablesOfOtherTools(t *testing.T) {
	t.Parallel()
	const (
		table = `create table outbox (id uuid, aggregatetype text, aggregateid text not null, type text, payload jsonb, at timestamptz default now())`
		citus = `; set allow_system_table_mods = on; create table pg_catalog.pg_dist_partition (logicalrelid regclass, partmethod "char");
			create table other (); insert into pg_dist_partition values ('other', 'h')`
		timescale = `; create schema _timescaledb_catalog; create table _timescaledb_catalog.hypertable (schema_name name, table_name name);
			insert into _timescaledb_catalog.hypertable values ('public', 'outbox')`
		converter = "org.apache.kafka.connect.storage.StringConverter"
	)
	for _, c := range []struct {
		name, sql, want string
		refused         bool
	}{
		{"default partition", " partition by range (at); create table rest partition of outbox default", "default partition public.rest", false},
		{"state column", "; alter table outbox add sent_at timestamptz", "such as sent_at is not null", false},
		{"ordinary table beside Citus", citus, "", false},
		{"distributed table", citus + ", ('outbox', 'h')", "is a Citus", true},
		{"reference table", citus + ", ('outbox', 'n')", "is a Citus", true},
		{"empty hypertable", timescale, "is a TimescaleDB hypertable", true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			dsn, name := testkit.Postgres(t, 0).NewDB(t), testkit.Unique("tools")
			testkit.Exec(t, dsn, table+c.sql)
			connector := takeoverFile(t, "publication.autocreate.mode", "filtered", "publication.name", "walpost", "slot.name", name,
				"table.include.list", "public.outbox", "key.converter", converter, "value.converter", converter)
			env := []string{"WALPOST_DSN=" + dsn, "WALPOST_RETENTION_PUBLISHED=72h", "WALPOST_SINK=stdout", "WALPOST_SNAPSHOT=initial"}
			for _, settings := range []string{"--table=outbox", "--debezium=" + connector} {
				for _, command := range []string{"init", "check"} {
					got := execute(t, env, command, settings)
					if said := strings.Join(strings.Fields(got.stdout+got.stderr), " "); (got.code != 0) != c.refused || !strings.Contains(said, c.want) {
						t.Errorf("%s %s: exit code %d, want %q:\n%s%s", command, settings, got.code, c.want, got.stdout, got.stderr)
					}
				}
			}
		})
	}
}

// TestCleanupNeedsACondition: a framework's state blocks cleanup until the configuration has a condition. The
// proposed mapping has one only as a comment.
func TestCleanupNeedsACondition(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	env := []string{"WALPOST_DSN=" + dsn, "WALPOST_SLOT=" + testkit.Unique("state"), "WALPOST_ADMIN_LISTEN=off", "WALPOST_RETENTION_PUBLISHED=72h", "HOME=/home"}
	testkit.Exec(t, dsn, `create type progress as enum ('FAILED', 'SENT');
		create table box (id uuid primary key, listener_id text, serialized_event text, at timestamptz default now(), "${HOME} it's $1 status" progress)`)
	proposal := execute(t, env, "init", "--table=box").stdout
	for _, want := range []string{`# retention_condition: '"${$}{HOME} it''s $1 status" in (''SENT'')'`, "- listener_id\n", "# Spring Modulith writes one row for each listener"} {
		if !strings.Contains(proposal, want) {
			t.Fatalf("the proposal lacks %s:\n%s", want, proposal)
		}
	}
	with, without := filepath.Join(t.TempDir(), "with.yaml"), filepath.Join(t.TempDir(), "without.yaml")
	must.OK(t, os.WriteFile(without, []byte(proposal), 0o600))
	must.OK(t, os.WriteFile(with, []byte(strings.Replace(proposal, "# retention_condition:", "retention_condition:", 1)), 0o600))
	if got := execute(t, env, "init", "--config", with); got.code != 0 {
		t.Fatalf("init: %+v", got)
	}
	const passed = "no relay has published" // the next obstacle, once the condition is in order
	for _, c := range []struct{ sql, file, condition, want string }{
		{"insert into box (id) values (gen_random_uuid())", with, "", passed},
		{"", without, "", "another tool seems to track its work"},
		{"", without, "true", passed},
		{"", without, "done", "names column done, which the table does not have"},
		{`create function refuse() returns trigger language plpgsql as 'begin raise exception ''no''; end';
			create trigger walpost_append_only before update on box for each row execute function refuse()`, without, "", passed},
	} {
		testkit.Exec(t, dsn, c.sql)
		if got := execute(t, env, "cleanup", "--plan", "--config", c.file, "--retention-condition", c.condition); got.code != 3 || !strings.Contains(got.stderr, c.want) {
			t.Errorf("%+v: %+v", c, got)
		}
	}
}

// TestCleanupNeedsATimeColumn checks the remedy that check and cleanup give if the application fills a row's time itself.
func TestCleanupNeedsATimeColumn(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	env := []string{"WALPOST_DSN=" + dsn, "WALPOST_SLOT=" + testkit.Unique("time"), "WALPOST_ADMIN_LISTEN=off", "WALPOST_RETENTION_PUBLISHED=72h", "WALPOST_SINK=stdout"}
	testkit.Exec(t, dsn, `create table outbox_events (id uuid primary key, aggregatetype text, aggregateid text not null, type text, payload text, created_at bigint)`)
	if got := execute(t, env, "init"); got.code != 0 {
		t.Fatalf("init: %+v", got)
	}
	for _, c := range []struct{ sql, column, want string }{
		{"", "", "add column created_at_tz "},
		{"", "created_at", `"created_at" has type bigint`},
		{"create domain moment as timestamp; alter table outbox_events add written moment, add day date", "", "written, day"},
		{"", "missing", "written, day"},
		{"", "written", ""},
	} {
		testkit.Exec(t, dsn, c.sql)
		for _, command := range []string{"check", "cleanup"} {
			got := execute(t, append(env, "WALPOST_RETENTION_TIME_COLUMN="+c.column), command)
			output := strings.Join(strings.Fields(got.stdout+got.stderr), " ")
			if !strings.Contains(output, c.want) || strings.Contains(output, "retention.time_column") != (c.want != "") {
				t.Errorf("%s, %+v: %+v", command, c, got)
			}
		}
	}
}
