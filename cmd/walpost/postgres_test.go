package main

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/outbox"
)

func TestInitPrint(t *testing.T) {
	t.Parallel()
	got := execute(t, nil, "init", "--print", "--create-table", "--payload=json", "--slot=orders", "--publication=Pub-1",
		"--table=public.outbox_events", `--table=My-App."Out.Box"`)
	want, err := os.ReadFile(filepath.Join("testdata", "init.sql"))
	must.OK(t, err)
	got.stdout = strings.Replace(got.stdout, checkpoint.Upgrade()[0], "CHECKPOINT.UPGRADE", 1)
	if diff := cmp.Diff(result{0, string(want), ""}, got, cmp.AllowUnexported(result{})); diff != "" {
		t.Errorf("result differs (-want +got):\n%s", diff)
	}
	got = execute(t, nil, "init", "--print", "-o", "json")
	var decoded struct{ SQL string }
	if err := json.Unmarshal([]byte(got.stdout), &decoded); err != nil || !strings.Contains(decoded.SQL, `create publication "walpost"`) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestInitPrintMigration(t *testing.T) {
	t.Parallel()
	got := execute(t, nil, "init", "--print", "--migration", "--create-table", "--table", "sales.outbox", "--payload", "bytea")
	if got.code != 0 || !strings.Contains(got.stdout, `create table "sales"."outbox"`) || !strings.Contains(got.stdout, "bytea not null") {
		t.Errorf("the configured table is missing: %+v", got)
	}
	for _, unwanted := range []string{"begin;", "commit;", "publication \"", "replication_slot", "create table if not exists walpost."} {
		if strings.Contains(got.stdout, unwanted) {
			t.Errorf("the migration contains %q", unwanted)
		}
	}
	for _, flags := range [][]string{{"--create-table"}, {"--print"}, {"--print", "--create-table", "--grant-writer", "shop"}} {
		if got := execute(t, nil, append([]string{"init", "--migration"}, flags...)...); got.code != 2 || got.stdout != "" {
			t.Errorf("with %q: got %+v, want a usage error", flags, got)
		}
	}
}

// A consumer's tables are printed on demand. Only the consumer makes them.
func TestInitPrintConsumer(t *testing.T) {
	t.Parallel()
	without := execute(t, nil, "init", "--print")
	got := execute(t, nil, "init", "--print", "--consumer")
	tables, found := strings.CutPrefix(got.stdout, without.stdout)
	if got.code != 0 || !found {
		t.Fatalf("code %d, and stdout does not begin with that of --print alone:\n%s", got.code, got.stdout)
	}
	statements, err := outbox.Statements(outbox.SchemaOptions{Parts: outbox.Consumption})
	must.OK(t, err)
	if len(statements) == 0 {
		t.Fatal("a consumer keeps nothing")
	}
	for _, statement := range statements {
		if strings.Contains(without.stdout, statement) || !strings.Contains(tables, "\n"+statement+";\n") {
			t.Errorf("not with --consumer alone:\n%s", statement)
		}
	}
	if only := execute(t, nil, "init", "--print", "--consumer-only"); only.code != 0 || "\n"+only.stdout != tables {
		t.Errorf("--consumer-only does not print just that part: %+v", only)
	}
	got = execute(t, nil, "init", "--consumer")
	want := result{2, "", "error: --consumer requires --print: a consumer's tables belong to its own database\n" +
		"hint: add --print and run the SQL there, or call outbox.Migrate in the consumer\n"}
	if diff := cmp.Diff(want, got, cmp.AllowUnexported(result{})); diff != "" {
		t.Errorf("result differs (-want +got):\n%s", diff)
	}
}

func TestPostgresUnreachable(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"init", "status"} {
		got := execute(t, nil, command, "--dsn=postgres://u:hunter2@127.0.0.1:1/app")
		want := result{1, "", "warning: every user of this machine can read the password in --dsn\n" +
			"hint: use --dsn-file, WALPOST_DSN or the password file\n" +
			"error: connect to PostgreSQL at 127.0.0.1:1: connection refused\n" +
			"hint: start the server, or check host and port in --dsn and listen_addresses of the server\n"}
		if verdict := "Publishing status unknown: PostgreSQL is unreachable\n"; command == "status" {
			got.stdout, want.stdout = got.stdout[:min(len(verdict), len(got.stdout))], verdict
			want.stderr, _, _ = strings.Cut(want.stderr, "hint: start") // that is the next step
		}
		if diff := cmp.Diff(want, got, cmp.AllowUnexported(result{})); diff != "" {
			t.Errorf("result differs (-want +got):\n%s", diff)
		}
		got = execute(t, nil, command)
		want = result{2, "", "error: postgres.dsn: no PostgreSQL server is configured\n" +
			"hint: set --dsn-file, WALPOST_DSN or --dsn; or libpq's PGHOST or PGSERVICE\n"}
		if diff := cmp.Diff(want, got, cmp.AllowUnexported(result{})); diff != "" {
			t.Errorf("result differs (-want +got):\n%s", diff)
		}
	}
}

// columns are as wide as their widest cell, which may differ.
var columns = regexp.MustCompile(`(?m)([^\n ])? {2,}(\S)`)

// variable is what differs from run to run.
var variable = regexp.MustCompile(`\b0/[0-9A-F]+|PID \d+|127\.0\.0\.1:\d+|(lag|retained|WAL) [0-9.]+ [KM]?B|version \d+| since \S+Z \(.*?\)`)

func TestInitAndStatus(t *testing.T) {
	t.Parallel()
	srv := testkit.PrivatePostgres(t, pgserver.Options{FsyncOff: true, Password: "hunter2"})
	cfg, err := pg.ParseDSN(srv.DSN("postgres"))
	must.OK(t, err)
	conn, err := pgx.ConnectConfig(t.Context(), cfg)
	must.OK(t, err)
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	env := []string{"WALPOST_DSN=" + srv.DSN("postgres")}
	headerTypo := filepath.Join(t.TempDir(), "header.yaml")
	must.OK(t, os.WriteFile(headerTypo, []byte("postgres: {tables: [{name: outbox_events, headers: [seq, tennant]}]}\n"), 0o600))
	typo := filepath.Join(t.TempDir(), "typo.yaml")
	must.OK(t, os.WriteFile(typo, []byte("postgres: {tables: [{name: outbox_events, columns: {event_type: event_type, payload: boddy}}]}\n"), 0o600))
	for _, step := range []struct {
		name, sql string
		env       []string
		args      []string
		want      result
	}{
		{
			name: "status before init", args: []string{"status"},
			want: result{
				3, "Not publishing: the replication slot is missing\nMissing events: unknown\nWAL limit: the slot retains no WAL\nNext: walpost init  (as table owner)\n\n" +
					"postgres  failing  version N, primary\n" +
					"relay  not running  no instance responded at :8642\n" +
					"kafka  not checked  no brokers are configured here\n" +
					"slot  walpost  does not exist\n" +
					"publication  walpost  missing or misconfigured: see below\n",
				"error: slot \"walpost\" does not exist\n" +
					`hint: for a first setup, run "walpost init"; if the slot was dropped or is missing on this server, "walpost recover" recreates it and backfills the missing events from the table` + "\n" +
					"error: publication \"walpost\" does not exist\n" +
					`hint: run "walpost init" to create or recreate the publication; rows written meanwhile are backfilled from the table, so grant the relay SELECT on it first` + "\n",
			},
		},
		{
			name: "init without a table", args: []string{"init"},
			want: result{2, "", "error: table public.outbox_events does not exist\n" +
				"hint: create it with \"walpost init --create-table\", or name the outbox table with --table; names are case sensitive\n"},
		},
		{
			name: "init", args: []string{"init", "--create-table", "--slot=walpost"},
			want: result{0, "created  table  public.outbox_events\n" +
				"created  publication  walpost\n" +
				"created  checkpoint  walpost.checkpoint\n" +
				"created  slot  walpost\n" +
				"next: walpost run --slot walpost --brokers HOST:9092\n", ""},
		},
		{
			name: "init again", args: []string{"init", "-o", "json"},
			want: result{0, `{
  "steps": [
    {
      "name": "table",
      "object": "public.outbox_events",
      "state": "unchanged"
    },
    {
      "name": "publication",
      "object": "walpost",
      "state": "unchanged"
    },
    {
      "name": "checkpoint",
      "object": "walpost.checkpoint",
      "state": "unchanged"
    },
    {
      "name": "slot",
      "object": "walpost",
      "state": "unchanged"
    }
  ],
  "start_lsn": null,
  "gaps": [],
  "older_rows": 0,
  "next": "walpost run --brokers HOST:9092"
}
`, ""},
		},
		{
			name: "not active", args: []string{"status", "--admin-listen=off"},
			want: result{
				3, "Not publishing: no relay is running\nMissing events: none detected\nWAL limit: none is set, so an outage can fill the disk\nNext: walpost run  (as walpost operator)\n\n" +
					"postgres  ok  version N, primary\n" +
					"relay  not running  admin.listen is off\n" +
					"kafka  not checked  no brokers are configured here\n" +
					"slot  walpost  not active\n" +
					"confirmed  0/N  lag N, retained WAL N of unlimited\n" +
					"publication  walpost  publishes public.outbox_events\n",
				"error: slot \"walpost\" is not active: no events are streamed, and its retained WAL is growing\n" +
					"hint: start \"walpost run\"; if a relay is already running, its log shows why it is not streaming\n",
			},
		},
		{
			name: "a table that is no outbox", args: []string{"init", "--table=public.misfit", "--publication=misfit", "--slot=misfit"},
			sql: "create table misfit (event_id uuid, aggregate_type text, payload jsonb)",
			want: result{2, "# Proposed by walpost init from the names and types of the columns. Check the guesses.\n" +
				"postgres:\n" +
				"  tables:\n" +
				"  - name: public.misfit\n" +
				"  columns:\n" +
				"  id: event_id  # guessed from its name; it must differ for every event\n" +
				"  aggregate_type: aggregate_type  # guessed from its name\n" +
				"  # aggregate_id: no column looks like a key, so records have none and events have no order\n" +
				"  payload: payload  # guessed from its name\n" +
				"topic: 'outbox.event.<aggregate_type>'  # one topic for each aggregate type\n",
				"error: table public.misfit: not recognised as an outbox: no column aggregate_id, event_type\n" +
					"hint: check the mapping that is proposed on standard output, save it as walpost.yaml, and run \"walpost init --slot misfit --publication misfit --table public.misfit\" again\n"},
		},
		{
			name: "validate with the tables", args: []string{"config", "validate", "--connect", "--brokers=k"},
			want: result{0, "the configuration is valid (no file) and fits the outbox tables; Kafka, privileges, publication and slot were not checked\nnext: walpost check --brokers k\n", ""},
		},
		{
			name: "validate with a column that is not there", args: []string{"config", "validate", "--connect", "--brokers=k", "--config=" + typo},
			want: result{2, "", "error: table public.outbox_events: column boddy: mapped in the configuration, but the table has no such column\n" +
				"hint: correct the columns or headers of public.outbox_events in the configuration, or add the column to the table and its publication; " +
				"if it was renamed, give both names, since old rows have the old one: [new, old]\n"},
		},
		{
			name: "validate with a header that has no column", args: []string{"config", "validate", "--connect", "--brokers=k", "--config=" + headerTypo},
			want: result{2, "", "error: table public.outbox_events: column tennant: mapped in the configuration, but the table has no such column\n" +
				"hint: correct the columns or headers of public.outbox_events in the configuration, or add the column to the table and its publication; " +
				"if it was renamed, give both names, since old rows have the old one: [new, old]; to publish without the header tennant, remove it from the headers\n"},
		},
		{
			name: "a generated column", args: []string{"init", "--table=public.computed", "--publication=computed", "--slot=computed"},
			sql: `create table computed (event_id uuid primary key, aggregate_type text, aggregate_id text not null, event_type text, payload jsonb,
				tenant_id text generated always as (payload ->> 'tenant') stored, length int generated always as (length(event_type)) stored)`,
			want: result{2, "", "error: table public.computed: column tenant_id is a generated column, which PostgreSQL does not publish by default\n" +
				"hint: make it an ordinary column that the application or a trigger fills; or, for a stored column on PostgreSQL 18 or later, " +
				"create publication \"computed\" for table public.computed with (publish = 'insert', publish_via_partition_root = true, publish_generated_columns = stored), " +
				"or if that exists, alter publication \"computed\" set (publish_generated_columns = stored); " +
				"or, to publish events without it, add ignore: [tenant_id] to the table in postgres.tables\n"},
		},
		{
			name: "validate with a generated column that is not sent", args: []string{"config", "validate", "--connect", "--brokers=k", "--table=public.computed"},
			sql:  "alter table computed alter tenant_id drop expression",
			want: result{0, "the configuration is valid (no file) and fits the outbox tables; Kafka, privileges, publication and slot were not checked\nnext: walpost check --table public.computed --brokers k\n", ""},
		},
		{
			name: "a publication that publishes more", args: []string{"init"},
			sql: "alter publication walpost set (publish = 'insert, update')",
			want: result{4, "", "error: publication \"walpost\" publishes insert, update: only an insert is an event\n" +
				"hint: alter publication \"walpost\" set (publish = 'insert'), or choose another name with --publication\n"},
		},
		{
			name: "wrong password", args: []string{"init"}, env: []string{"WALPOST_DSN=" + srv.DSNAs("postgres", "postgres", "wrong-one")},
			want: result{2, "", "error: connect to PostgreSQL at ADDR: password authentication failed for user \"postgres\" (SQLSTATE 28P01)\n" +
				"hint: check the password of role \"postgres\" in --dsn, WALPOST_DSN (or _FILE), PGPASSWORD or the password file\n"},
		},
	} {
		if step.sql != "" {
			testkit.ExecOn(t, conn, step.sql)
		}
		if step.env == nil {
			step.env = env
		}
		got := execute(t, step.env, step.args...)
		got.stdout, got.stderr = same(got.stdout), same(got.stderr)
		if !strings.HasPrefix(got.stdout, "{") {
			got.stdout = columns.ReplaceAllString(got.stdout, "$1  $2")
		}
		if diff := cmp.Diff(step.want, got, cmp.AllowUnexported(result{})); diff != "" {
			t.Errorf("%s: result differs (-want +got):\n%s", step.name, diff)
		}
	}

	checkMappings(t, conn, env)

	got := execute(t, env, "status", "-o", "json")
	var report map[string]any
	must.OK(t, json.Unmarshal([]byte(got.stdout), &report))
	slot := report["slot"].(map[string]any)
	if report["healthy"] != false || report["source"] != "postgres" || slot["lag_seconds"] != nil || slot["limit_bytes"] != nil ||
		slot["exists"] != true || slot["wal_status"] != "reserved" || slot["active_pid"] != nil {
		t.Errorf("got %s", got.stdout)
	}
	if _, ok := slot["retained_bytes"].(float64); !ok {
		t.Errorf("retained_bytes in %s", got.stdout)
	}
	if strings.Contains(got.stdout, "hunter2") {
		t.Error("the password is in the output")
	}
}

func same(s string) string {
	return variable.ReplaceAllStringFunc(s, func(m string) string {
		switch {
		case strings.HasPrefix(m, "0/"):
			return "0/N"
		case strings.HasPrefix(m, " since"): // only newer servers tell it
			return ""
		case strings.HasPrefix(m, "PID"):
			return "PID N"
		case strings.HasPrefix(m, "127"):
			return "ADDR"
		default:
			return m[:strings.IndexByte(m, ' ')] + " N"
		}
	})
}

// TestRunWithoutPublication: a service manager starts a relay again that misses something in the database, and only then.
// When it is back, the relay goes on.
func TestRunWithoutPublication(t *testing.T) {
	t.Parallel()
	srv := testkit.PrivatePostgres(t, pgserver.Options{FsyncOff: true})
	env := []string{"WALPOST_DSN=" + srv.DSN("postgres"), "WALPOST_BROKERS=127.0.0.1:1", "WALPOST_ADMIN_LISTEN=off"}
	if got := execute(t, env, "init", "--create-table"); got.code != 0 {
		t.Fatalf("init: %+v", got)
	}
	conn, err := pgx.Connect(t.Context(), srv.DSN("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(context.Background())
	if _, err := conn.Exec(t.Context(), "drop publication walpost; drop schema walpost cascade"); err != nil {
		t.Fatal(err)
	}
	if got := execute(t, env, "run"); got.code != 1 || !strings.Contains(got.stderr, "error: publication \"walpost\" does not exist\nhint: run \"walpost init\"") {
		t.Errorf("exit code %d, want 1:\n%s", got.code, got.stderr)
	}
}
