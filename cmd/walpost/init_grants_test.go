package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
)

// privilegesSQL lists what a role was granted, with walpost's checkpoint standing for checkpoint.Grants.
const privilegesSQL = `
select array(select name || ' ' || string_agg(lower(privilege_type), ',' order by privilege_type) from (
  select relname::text, relacl from pg_class where relnamespace <> 'walpost'::regnamespace or relname = 'checkpoint' or relname like 'poll%'
  union all select relname || '.' || attname, attacl from pg_attribute join pg_class c on c.oid = attrelid
             where relnamespace <> 'walpost'::regnamespace and attname in ('event_id', 'seq', 'created_at', 'tx', 'sent_at')
  union all select 'schema ' || nspname, nspacl from pg_namespace
  union all select 'database', datacl from pg_database where datname = current_database()) o (name, acl), aclexplode(acl)
 where pg_get_userbyid(grantee) = $1 group by name order by name collate "C")`

// TestInitGrants: an owner who is no superuser gets the same privileges from init and from the SQL that it prints.
func TestInitGrants(t *testing.T) {
	if testing.Short() {
		t.Skip("needs servers: run without -short")
	}
	t.Parallel()
	server, err := pgserver.Start(t.Context(), pgserver.Options{Major: max(pgserver.Default, slices.Max(testkit.Majors(t))), FsyncOff: true, Log: t.Logf})
	must.OK(t, err)
	t.Cleanup(func() { _ = server.Close() })
	relay, writer := `Re'lay "$walpost$" %s`, "app; --\n\\"
	if server.Major() >= 19 { // it allows no line break in a role's name
		writer = strings.ReplaceAll(writer, "\n", " ")
	}
	testkit.Exec(t, server.DSN("postgres"), "create role owner login replication", "create role "+pg.QuoteIdent(relay), "create role "+pg.QuoteIdent(writer))
	const (
		checkpoint = "checkpoint delete,insert,select,update"
		columns    = "seq bigserial, event_id uuid, aggregate_type text, aggregate_id text, event_type text, payload jsonb, occurred_at timestamptz, sent_at timestamptz"
	)
	for i, c := range []struct {
		name, table   string
		args, env     []string
		relay, writer []string
	}{
		{
			name: "slot", args: []string{"--create-table"},
			relay:  []string{checkpoint, "database connect", "outbox_events select", "outbox_events_seq_seq select", "schema walpost usage"},
			writer: []string{"database connect", "outbox_events.event_id insert"},
		},
		{
			name: "own table with retention", args: []string{"--table=s.box"}, env: []string{"WALPOST_RETENTION_PUBLISHED=72h"},
			table:  "create schema s; create table s.box (" + columns + ") partition by range (occurred_at); create table s.part partition of s.box default",
			relay:  []string{"box delete,select", "box_seq_seq select", checkpoint, "database connect", "part delete,select", "schema s usage", "schema walpost usage"},
			writer: []string{"box insert", "box_seq_seq usage", "database connect", "schema s usage"},
		},
		{
			name: "poll", args: []string{"--source=poll", "--create-table"},
			relay:  []string{checkpoint, "database connect", "outbox_events select", "outbox_events_seq_seq select", "poll_cursor insert,select,update", "schema walpost usage"},
			writer: []string{"database connect", "outbox_events.event_id insert"},
		},
		{
			name: "marks", args: []string{"--source=poll", "--table=box", "--mark-column=sent_at", "--shares=2"},
			table: "create table box (" + columns + ", primary key (seq))",
			relay: []string{
				"box select", "box.sent_at update", "box_seq_seq select", checkpoint, "database connect",
				"poll_cursor insert,select,update", "poll_worker delete,insert,select,update", "schema walpost usage",
			},
			writer: []string{"box.event_id insert", "box_seq_seq usage", "database connect"},
		},
		{name: "message", args: []string{"--source=message"}, relay: []string{checkpoint, "database connect", "schema walpost usage"}, writer: []string{"database connect"}},
	} {
		for _, printed := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/print=%t", c.name, printed), func(t *testing.T) {
				name := fmt.Sprintf("db%d_%t", i, printed)
				testkit.Exec(t, server.DSN("postgres"), "create database "+name+" owner owner", "revoke connect on database "+name+" from public")
				dsn := server.DSNAs(name, "owner", "")
				testkit.Exec(t, dsn, c.table)
				got := execute(t, c.env, append([]string{
					"init", "--dsn", dsn, "--slot", name, "--grant-relay", relay, "--grant-writer", writer, "--failover=false", fmt.Sprint("--print=", printed),
				}, c.args...)...)
				if got.code != 0 {
					t.Fatalf("%+v", got)
				}
				if printed {
					transaction, rest, _ := strings.Cut(got.stdout, "\ncommit;\n")
					testkit.Exec(t, dsn, transaction+"\ncommit", rest)
				} else if told := strings.Contains(got.stdout, "needs REPLICATION"); told == (c.args[0] == "--source=poll") {
					t.Errorf("about REPLICATION:\n%s", got.stdout)
				}
				db := testkit.Connect(t, dsn)
				for role, want := range map[string][]string{relay: c.relay, writer: c.writer} {
					var have []string
					must.OK(t, db.QueryRow(t.Context(), privilegesSQL, role).Scan(&have))
					if diff := cmp.Diff(want, have); diff != "" {
						t.Errorf("role %q (-want +got):\n%s", role, diff)
					}
				}
			})
		}
	}

	t.Run("refused", func(t *testing.T) {
		// The owner may connect, and may not let others connect. PostgreSQL only warns about that.
		testkit.Exec(t, server.DSN("postgres"), "create database other", "revoke connect on database other from public", "grant connect, create on database other to owner")
		testkit.Exec(t, server.DSN("other"), "grant create on schema public to owner")
		db := testkit.Connect(t, server.DSN("other"))
		for _, c := range []struct{ role, says, unchanged string }{
			{"public", "is not a role", "to_regnamespace('walpost') is null"},
			{"nobody", `create role "nobody" login replication`, "to_regnamespace('walpost') is null"},
			{relay, `no privileges were granted for "other"`, "(select relacl is null from pg_class where oid = 'walpost.checkpoint'::regclass)"},
		} {
			got := execute(t, nil, "init", "--dsn", server.DSNAs("other", "owner", ""), "--create-table", "--grant-relay", c.role)
			var unchanged bool
			must.OK(t, db.QueryRow(t.Context(), "select "+c.unchanged).Scan(&unchanged))
			if got.code != 2 || !strings.Contains(got.stderr, c.says) || !unchanged {
				t.Errorf("role %q: unchanged %t, %+v", c.role, unchanged, got)
			}
		}
	})
}
