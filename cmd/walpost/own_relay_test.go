package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// handWrittenTable has two events of one aggregate.
const handWrittenTable = `
create table box (id uuid primary key default gen_random_uuid(), ref text not null default '1', name text, body text, meta jsonb);
insert into box (name) values ('Placed'), ('Paid');`

// installationWith returns a new database and the environment of its commands. Kafka is unreachable.
func installationWith(t *testing.T, sql, yaml string) (dsn string, env []string) {
	t.Helper()
	dsn = testkit.Postgres(t, 0).NewDB(t)
	testkit.Exec(t, dsn, sql)
	file := filepath.Join(t.TempDir(), "walpost.yaml")
	must.OK(t, os.WriteFile(file, []byte(yaml), 0o600))
	return dsn, []string{"WALPOST_DSN=" + dsn, "WALPOST_SLOT=" + testkit.Unique("own"), "WALPOST_CONFIG=" + file, "WALPOST_BROKERS=127.0.0.1:1"}
}

func handWrittenConfig(entry string) string {
	return "topic: t\npostgres.tables: [{name: box, columns: {id: id, aggregate_id: ref, type: name, payload: body, headers: meta}, " + entry + "}]"
}

func TestWarningsForAHandWrittenRelay(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	const (
		numbers = "alter table box drop id, add id bigserial primary key;"
		status  = "alter table box add status text not null default 'NEW'; insert into box (status) values ('SENT'), ('Cancelled'), ('FAILED');"
		names   = "alter table box alter ref type text using 'a';"
		updated = "update box set body = 'final';"
	)
	marker := regexp.MustCompile(`IgnoreVersions|seems to delay|show updates|snapshot_condition|seems to track|ce_source|CloudEvents attribute`)
	for name, c := range map[string]struct{ sql, entry, flags, want string }{
		"plain":               {flags: "--cloudevents"},
		"topic by type":       {sql: "truncate box", flags: "--topic=t.<event_type|kebab>", want: "IgnoreVersions"},
		"topic and numbers":   {entry: "headers: [name]", flags: "--topic=t.<header:name>"},
		"topic by column":     {sql: names, entry: "headers: [name]", flags: "--topic=t.<header:name>", want: "IgnoreVersions"},
		"topic by tenant":     {sql: names, entry: "headers: [{column: name, name: tenant_id}]", flags: "--topic=t.<header:tenant_id>"},
		"delay by name":       {sql: "alter table box add available_at timestamptz", want: "available_at seems to delay"},
		"delay by value":      {sql: "alter table box add eta timestamptz default now() + interval '1 hour'", want: "eta seems to delay"},
		"other times":         {sql: "alter table box add eta date default now(), add expires_at date default now() + interval '9 days'"},
		"updates":             {sql: updated, want: "show updates"},
		"unusual marks":       {sql: "alter table box add via_thread date;" + updated, want: "snapshot_condition: CONDITION"},
		"updates and polling": {sql: numbers + updated, flags: "--source=poll"},
		"status":              {sql: status, want: "status not in (''Cancelled'', ''SENT'')"},
		"flags":               {sql: "alter table box add sent bool, add cancelled_at date", want: "sent is not true and cancelled_at is null"},
		"unknown status":      {sql: "alter table box add state int", want: "snapshot_condition: CONDITION"},
		"no delivery state":   {sql: "alter table box add order_status text default 'CANCELLED', add published_at date default now()"},
		"condition":           {sql: status, entry: "snapshot_condition: status = 'NEW'", want: "meet its snapshot_condition"},
		"invalid condition":   {sql: status, entry: "snapshot_condition: status = 1", want: "is invalid"},
		"wide condition":      {sql: status, entry: "snapshot_condition: status <> 'SENT'", want: "do not meet status not in ('Cancelled', 'SENT')"},
		"default null":        {sql: "alter table box add sent_at timestamp(0) default null", want: "sent_at is null"},
		"unknown and time":    {sql: "alter table box add state int, add sent_at date", want: "snapshot_condition: CONDITION"},
		"status and time": {
			sql: status + "alter table box add sent_at date", want: "(status not in (''SENT'') or sent_at is null) and status not in (''Cancelled'')",
		},
		"settled rows marked": {
			sql:   numbers + status + "alter table box add mark timestamptz; update box set mark = now() where status <> 'NEW'",
			flags: "--source=poll --mark-column=mark",
		},
		"status and marks": {
			sql: numbers + status + "alter table box add mark timestamptz", flags: "--source=poll --mark-column=mark", want: "set mark = now()",
		},
		"numbers":            {sql: numbers, flags: "--cloudevents", want: "ce_source"},
		"numbers, no rows":   {sql: numbers + "truncate box", flags: "--cloudevents", want: "ce_source"},
		"numbers and source": {sql: numbers + "truncate box", entry: "headers: [{name: ce_source, value: /shop}]", flags: "--cloudevents"},
		"invalid attribute":  {sql: `insert into box (meta) values ('{"ce_a_b": 1}')`, flags: "--cloudevents", want: "ce_a_b"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dsn, env := installationWith(t, handWrittenTable+c.sql, handWrittenConfig(c.entry))
			conn := testkit.Connect(t, dsn)
			testkit.Await(t, "the statistics", func() (counted bool) {
				must.OK(t, conn.QueryRow(t.Context(), "select pg_stat_get_tuples_updated('box'::regclass) > 0").Scan(&counted))
				return counted || !strings.Contains(c.sql, updated)
			})
			for _, command := range []string{"init", "check"} {
				got := execute(t, env, strings.Fields(command+" "+c.flags)...)
				said := strings.Join(strings.Fields(got.stdout+got.stderr), " ")
				if command == "init" && got.code != 0 || !strings.Contains(said, c.want) || marker.MatchString(said) != (c.want != "") {
					t.Errorf("%s: exit code %d, want %q:\n%s%s", command, got.code, c.want, got.stdout, got.stderr)
				}
			}
		})
	}
}

// TestUnrecognizedMarksAskForACondition checks the proposed file, and check's warning for a role without SELECT.
func TestUnrecognizedMarksAskForACondition(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	for name, c := range map[string]struct {
		sql           string
		noSelect, ask bool
	}{
		"unusual name":   {sql: "alter table box add via_thread date; update box set via_thread = now()", ask: true},
		"without SELECT": {sql: "alter table box add status text; update box set status = 'SENT'", noSelect: true, ask: true},
		"no older rows":  {sql: "update box set body = ''; delete from box"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dsn, env := installationWith(t, handWrittenTable+"alter table box rename ref to aggregate_id;"+c.sql, "postgres.tables: [box]")
			conn := testkit.Connect(t, dsn)
			testkit.Await(t, "the statistics", func() (counted bool) {
				must.OK(t, conn.QueryRow(t.Context(), "select pg_stat_get_tuples_updated('box'::regclass) > 0").Scan(&counted))
				return counted
			})
			if c.noSelect {
				role := testkit.Unique("blind")
				testkit.Exec(t, dsn, "create role "+role+" login replication password 'secret'")
				defer testkit.Exec(t, dsn, "drop role "+role)
				env = append(env, "WALPOST_DSN="+testkit.Postgres(t, 0).DSNAs(conn.Config().Database, role, "secret"))
			}
			proposal := execute(t, env, "compare")
			if !strings.Contains(proposal.stdout, "payload: body") || strings.Contains(proposal.stdout, "# snapshot_condition") != c.ask {
				t.Fatalf("want a comment on the condition: %t: %+v", c.ask, proposal)
			}
			file := filepath.Join(t.TempDir(), "proposed.yaml")
			must.OK(t, os.WriteFile(file, []byte(proposal.stdout), 0o600))
			if got := execute(t, env, "check", "--config", file); strings.Contains(got.stdout, "snapshot_condition") != c.ask {
				t.Errorf("want a warning: %t: %+v", c.ask, got)
			}
		})
	}
}

func TestCheckFailsForTheConditionOfAnOwedSnapshot(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	_, env := installationWith(t, handWrittenTable, handWrittenConfig("snapshot_condition: stauts = 1"))
	execute(t, append(env, "WALPOST_POSTGRES_SNAPSHOT=initial"), "init")
	failed := regexp.MustCompile(`(?im)^\s*fail.*snapshot_condition`)
	for setting, want := range map[string]bool{"WALPOST_TOPIC=t": true, "WALPOST_POSTGRES_SNAPSHOT=initial": true, "WALPOST_POSTGRES_SNAPSHOT=none": false} {
		if got := execute(t, append(env, setting), "check"); failed.MatchString(got.stdout) != want {
			t.Errorf("%s: want a failure: %t: %+v", setting, want, got)
		}
	}
}

func TestOwnTableGetsNoWarning(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	dsn, env := installationWith(t, "", "{}")
	for range 2 {
		if got := execute(t, env, "init", "--create-table"); got.code != 0 || strings.Contains(got.stderr, "warning") {
			t.Fatalf("%+v", got)
		}
		testkit.Exec(t, dsn, `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
			select gen_random_uuid(), 'kind' || n % 2, '1', 'Type' || n, '{}', now() + interval '1 hour' from generate_series(1, 4) n`)
	}
}

func TestHintMakesATablePollable(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	const partitioned = `alter table box rename to part; create table box (like part) partition by hash (id);
		alter table box attach partition part for values with (modulus 1, remainder 0)`
	for name, sql := range map[string]string{
		"UUID": "", "name taken": "alter table box add seq text", "no index": "alter table box add n bigserial", "partitioned": partitioned,
	} {
		t.Run(name, func(t *testing.T) {
			dsn, env := installationWith(t, handWrittenTable+"alter table box add published_at timestamptz;"+sql, handWrittenConfig(""))
			args := []string{"init", "--source=poll", "--mark-column=published_at"}
			refused := execute(t, env, args...)
			testkit.Exec(t, dsn, regexp.MustCompile(`(alter table|create unique index) [^;]+`).FindString(refused.stderr))
			if got := execute(t, env, args...); refused.code == 0 || got.code != 0 {
				t.Errorf("before: %+v\nafter: %+v", refused, got)
			}
		})
	}
}

func TestHoldOnATenantsSchema(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	const tenant = `create schema %[1]s; set search_path = %[1]s;` + handWrittenTable + "alter table box add created_at timestamptz default now();"
	sql := fmt.Sprintf(tenant, "shop_a") + fmt.Sprintf(tenant, `"shop_b's"`) + "insert into box default values"
	yaml := strings.Replace(handWrittenConfig("headers: [{name: tenant_id, value: <schema>}]"), "box", "shop_*.box", 1)
	_, env := installationWith(t, sql, yaml)
	if got := execute(t, env, "init"); got.code != 0 {
		t.Fatalf("%+v", got)
	}
	for flag, rows := range map[string]int{"--tenant=shop_a": 2, "--tenant=shop_b's": 3, "--tenant=typo": 5, "--aggregate=order/1": 5} {
		got := execute(t, env, "hold", "add", flag, "--reason=audit")
		if !strings.Contains(got.stdout, fmt.Sprintf(" %d rows", rows)) || strings.Contains(got.stderr, "warning") != (flag == "--tenant=typo") {
			t.Errorf("%s: want %d rows: %+v", flag, rows, got)
		}
	}
}

// TestSnapshotOrderIsProposed checks both the proposed file, and the warning for a table that needs no mapping.
func TestSnapshotOrderIsProposed(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	const tables = `
		create table a (event_id uuid primary key, aggregate_type text, aggregate_id text, event_type text, payload text,
		  occurred_at timestamptz, updated_at timestamptz default now(), "createdAt" timestamptz, sent_at timestamptz);
		create table b (like a including all);
		insert into a values (gen_random_uuid(), 'order', '1', 'Placed', '{}');`
	for name, c := range map[string]struct{ sql, yaml, want string }{
		"creation time":    {want: "createdAt"},
		"event time":       {sql: `alter table a drop "createdAt"`, want: "occurred_at"},
		"a table lacks it": {sql: `alter table b drop "createdAt"`},
		"a sequence":       {sql: "alter table b add seq bigserial"},
		"no old relay":     {sql: "alter table a drop sent_at; alter table b drop sent_at"},
		"configured":       {yaml: "postgres.snapshot_order: occurred_at"},
	} {
		for form, rename := range map[string]string{"warning": "", "file": "alter table a rename payload to body;"} {
			t.Run(name+"/"+form, func(t *testing.T) {
				t.Parallel()
				_, env := installationWith(t, tables+rename+c.sql, "postgres.tables: [a, b]\n"+c.yaml)
				got := execute(t, env, "init")
				if strings.Contains(got.stdout, "payload: body") != (form == "file") || form == "warning" && got.code != 0 {
					t.Fatalf("got %+v", got)
				}
				if strings.Contains(got.stdout+got.stderr, "snapshot_order: "+c.want) != (c.want != "") {
					t.Errorf("want the order %q: %+v", c.want, got)
				}
			})
		}
	}
}
