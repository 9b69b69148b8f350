package outbox_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/outbox/internal/testkit"
)

func states(r outbox.MigrateReport) string {
	var list []string
	for _, s := range r.Steps {
		list = append(list, string(s.State))
	}
	return strings.Join(list, " ")
}

func TestMigrate(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	conn := testkit.Connect(t, dsn)
	ctx := t.Context()
	migrate := func(o outbox.MigrateOptions) string {
		t.Helper()
		r, err := outbox.Migrate(ctx, conn, o)
		if err != nil {
			t.Fatal(err)
		}
		return states(r)
	}
	dry := outbox.MigrateOptions{DryRun: true}
	if got := migrate(dry); got != "created created created created" {
		t.Errorf("dry run: %s", got)
	}
	var there bool
	if err := conn.QueryRow(ctx, "select exists (select from pg_namespace where nspname = 'walpost')").Scan(&there); err != nil || there {
		t.Errorf("a dry run made something: %v", err)
	}
	// Several instances start at the same time.
	var group sync.WaitGroup
	created := make(chan bool, 4) // closed below, after Wait
	for range 4 {
		group.Go(func() {
			conn, err := pgx.Connect(ctx, dsn)
			if err != nil {
				t.Error(err)
				return
			}
			defer conn.Close(context.WithoutCancel(ctx))
			r, err := outbox.Migrate(ctx, conn, outbox.MigrateOptions{})
			if err != nil {
				t.Error(err)
			}
			created <- r.Changed()
		})
	}
	group.Wait()
	close(created)
	n := 0
	for c := range created {
		if c {
			n++
		}
	}
	if n != 1 {
		t.Errorf("%d instances made the tables", n)
	}
	if got := migrate(dry); got != "unchanged unchanged unchanged unchanged" {
		t.Errorf("dry run: %s", got)
	}
	second := outbox.MigrateOptions{SchemaOptions: outbox.SchemaOptions{Parts: outbox.Writing, Table: `"Out.Box"`, Payload: "json"}}
	if got := migrate(second); got != "unchanged created unchanged" {
		t.Errorf("another table: %s", got)
	}
	testkit.Exec(t, dsn, "create table other (id int)")
	second.Table = "other"
	_, err := outbox.Migrate(ctx, conn, second)
	if e := (*outbox.Error)(nil); !errors.As(err, &e) || e.Hint() == "" || !strings.Contains(err.Error(), "no column event_id") {
		t.Errorf("a foreign table: %v", err)
	}
}

// TestMigrateUpgrades continues after each of the migration files, which record no version for Migrate.
func TestMigrateUpgrades(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	conn := testkit.Connect(t, dsn)
	o := outbox.MigrateOptions{SchemaOptions: outbox.SchemaOptions{Parts: outbox.Consumption}}
	files := migrationFiles(t, o.SchemaOptions)
	for i := range files {
		testkit.Exec(t, dsn, "drop schema if exists public, walpost cascade; create schema public", strings.Join(files[:i+1], ""))
		r, err := outbox.Migrate(t.Context(), conn, o)
		if err != nil {
			t.Fatalf("after file %d: %v", i+1, err)
		}
		step := r.Steps[0]
		if step.State != outbox.Adopted || step.Version != len(files) || (len(step.Statements) == 0) != (i+1 == len(files)) {
			t.Errorf("after file %d: %s, version %d, %d statements", i+1, step.State, step.Version, len(step.Statements))
		}
		testkit.Exec(t, dsn, `select receive_record('billing', 't', 0, 0, 'a', '{}', '{id}', array[gen_random_uuid()::text::bytea], now())`)
	}
}

// migrationFiles returns the contents of the files of outbox.FS, in order.
func migrationFiles(t *testing.T, o outbox.SchemaOptions) []string {
	t.Helper()
	files, err := outbox.FS(o)
	if err != nil {
		t.Fatal(err)
	}
	entries, err := fs.ReadDir(files, ".")
	if err != nil {
		t.Fatal(err)
	}
	var contents []string
	for _, entry := range entries {
		content, err := fs.ReadFile(files, entry.Name())
		if err != nil {
			t.Fatal(err)
		}
		contents = append(contents, string(content))
	}
	return contents
}

// TestFSHasTheStatements checks that the files create what Migrate and "walpost init" create, and each function once.
func TestFSHasTheStatements(t *testing.T) {
	t.Parallel()
	definition := regexp.MustCompile(`(?m)^create or replace \w+ [^( ]+`)
	for _, o := range []outbox.SchemaOptions{{}, {CheckByTrigger: true}} {
		all := strings.Join(migrationFiles(t, o), "")
		statements, err := outbox.Statements(o)
		if err != nil {
			t.Fatal(err)
		}
		for _, statement := range statements {
			if !strings.Contains(all, statement+";") {
				t.Errorf("%+v: the files lack %.80s", o, statement)
			}
		}
		seen := map[string]bool{}
		for _, head := range definition.FindAllString(all, -1) {
			if seen[head] {
				t.Errorf("%+v: repeated: %s", o, head)
			}
			seen[head] = true
		}
	}
}

// After a newer release has migrated, instances of this one still start.
func TestMigrateBesideANewerRelease(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	conn := testkit.Connect(t, dsn)
	for _, version := range []int{0, 99} {
		if version > 0 {
			testkit.Exec(t, dsn, "update walpost.outbox_schema set version = 99")
		}
		r, err := outbox.Migrate(t.Context(), conn, outbox.MigrateOptions{})
		if err != nil || r.Changed() == (version > 0) || version > 0 && r.Steps[3].Version != version {
			t.Errorf("%+v, %v", r, err)
		}
	}
}

// A service that may create nothing can use tables that an administrator has made.
func TestMigrateWithoutRights(t *testing.T) {
	t.Parallel()
	pg := testkit.Postgres(t, 0)
	dsn := pg.NewDB(t)
	role := testkit.Unique("service")
	testkit.Exec(t, dsn, `create role "`+role+`" login`, `grant usage on schema public to "`+role+`"`)
	t.Cleanup(func() { testkit.Exec(t, dsn, `drop owned by "`+role+`"`, `drop role "`+role+`"`) })
	config, err := pgx.ParseConfig(dsn)
	if err != nil {
		t.Fatal(err)
	}
	conn := testkit.Connect(t, pg.DSNAs(config.Database, role, ""))
	var hinted *outbox.Error
	if _, err := outbox.Migrate(t.Context(), conn, outbox.MigrateOptions{}); !errors.As(err, &hinted) || !strings.Contains(hinted.Hint(), "outbox.SQL") {
		t.Errorf("nothing is there: %v", err)
	}
	text, err := outbox.SQL(outbox.SchemaOptions{})
	if err != nil {
		t.Fatal(err)
	}
	testkit.Exec(t, dsn, text, `grant usage on schema walpost to "`+role+`"`)
	r, err := outbox.Migrate(t.Context(), conn, outbox.MigrateOptions{})
	if err != nil || r.Changed() {
		t.Errorf("everything is there: %s, %v", states(r), err)
	}
}

// Each role that may connect can take the lock of a migration. It keeps no service from its start that
// finds everything as it should be, and the others say who has it.
func TestMigrateBesideAStranger(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	if _, err := outbox.Migrate(t.Context(), testkit.Connect(t, dsn), outbox.MigrateOptions{}); err != nil {
		t.Fatal(err)
	}
	stranger := testkit.Connect(t, dsn)
	if _, err := stranger.Exec(t.Context(), "select pg_advisory_lock(7238917643520194)"); err != nil {
		t.Fatal(err)
	}
	conn := testkit.Connect(t, dsn)
	if _, err := conn.Exec(t.Context(), "set lock_timeout = 1"); err != nil {
		t.Fatal(err)
	}
	if r, err := outbox.Migrate(t.Context(), conn, outbox.MigrateOptions{}); err != nil || r.Changed() {
		t.Errorf("everything is there: %s, %v", states(r), err)
	}
	_, err := outbox.Migrate(t.Context(), conn, outbox.MigrateOptions{SchemaOptions: outbox.SchemaOptions{Parts: outbox.Writing, Table: "other"}})
	var hinted *outbox.Error
	if holder := fmt.Sprintf("PID %d (role ", stranger.PgConn().PID()); !errors.As(err, &hinted) || hinted.Hint() == "" || !strings.Contains(err.Error(), holder) {
		t.Errorf("with something to do: %v", err)
	}
}

func TestFS(t *testing.T) {
	t.Parallel()
	files, err := outbox.FS(outbox.SchemaOptions{})
	if err != nil {
		t.Fatal(err)
	}
	names, err := fs.Glob(files, "*.up.sql")
	want := "00001_walpost_guard.up.sql 00002_walpost_outbox.up.sql 00003_walpost_counter.up.sql 00004_walpost_consumer.up.sql 00005_walpost_consumer_2.up.sql 00006_walpost_consumer_3.up.sql 00007_walpost_consumer_4.up.sql 00008_walpost_consumer_5.up.sql 00009_walpost_consumer_6.up.sql 00010_walpost_consumer_7.up.sql 00011_walpost_consumer_8.up.sql 00012_walpost_consumer_9.up.sql 00013_walpost_consumer_10.up.sql 00014_walpost_consumer_11.up.sql 00015_walpost_consumer_12.up.sql 00016_walpost_consumer_13.up.sql 00017_walpost_consumer_14.up.sql 00018_walpost_consumer_15.up.sql 00019_walpost_consumer_16.up.sql"
	if got := strings.Join(names, " "); err != nil || got != want {
		t.Errorf("got %s, %v", got, err)
	}
	dsn := testkit.Postgres(t, 0).NewDB(t)
	conn := testkit.Connect(t, dsn)
	for _, name := range names {
		b, err := fs.ReadFile(files, name)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := conn.Exec(t.Context(), string(b)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	r, err := outbox.Migrate(t.Context(), conn, outbox.MigrateOptions{})
	if err != nil || states(r) != "adopted adopted adopted adopted" {
		t.Errorf("%s, %v", states(r), err)
	}
}

// No session can change an event: not by mistake, and not as a replica.
func TestAppendOnly(t *testing.T) {
	t.Parallel()
	majors := []int{0}
	if os.Getenv("WALPOST_TEST_LONG") != "" { // tier 2 of the repository's tests
		majors = append(majors, 14)
	}
	for _, major := range majors {
		t.Run("", func(t *testing.T) {
			t.Parallel()
			pg := testkit.Postgres(t, major)
			conn := testkit.Connect(t, pg.NewDB(t))
			ctx := t.Context()
			if _, err := outbox.Migrate(ctx, conn, outbox.MigrateOptions{}); err != nil {
				t.Fatal(err)
			}
			w, err := outbox.NewWriter(outbox.WriterOptions{})
			if err != nil {
				t.Fatal(err)
			}
			if err := outbox.RunTx(ctx, conn, w, func(_ pgx.Tx, b *outbox.Buffer) error {
				b.Add(&outbox.Event{AggregateType: "order", AggregateID: "1", Version: 1, Type: "placed", Payload: struct{}{}})
				return nil
			}); err != nil {
				t.Fatal(err)
			}
			for _, role := range []string{"origin", "replica", "local"} {
				if _, err := conn.Exec(ctx, "set session_replication_role = "+role); err != nil {
					t.Fatal(err)
				}
				for _, sql := range []string{"update outbox_events set payload = '1'", "truncate outbox_events"} {
					if _, err := conn.Exec(ctx, sql); err == nil || !strings.Contains(err.Error(), "append-only") {
						t.Errorf("%s as %s: %v", sql, role, err)
					}
				}
			}
			if _, err := conn.Exec(ctx, "delete from outbox_events"); err != nil { // cleanup may
				t.Error(err)
			}
		})
	}
}

// A service links pgx and uuid, and nothing else of ours.
func TestImports(t *testing.T) {
	t.Parallel()
	out, err := exec.Command("go", "list", "-f", `{{join .Imports "\n"}}`, ".").Output()
	if err != nil {
		t.Fatal(err)
	}
	for path := range strings.FieldsSeq(string(out)) {
		first, _, _ := strings.Cut(path, "/")
		standard := !strings.Contains(first, ".")
		if !standard && path != "github.com/google/uuid" && path != "github.com/jackc/pgx/v5" && !strings.HasPrefix(path, "github.com/jackc/pgx/v5/") || path == "testing" {
			t.Errorf("imports %s", path)
		}
	}
	out, err = exec.Command("go", "list", "-deps", ".").Output()
	if err != nil {
		t.Fatal(err)
	}
	for path := range strings.FieldsSeq(string(out)) {
		if strings.HasPrefix(path, "github.com/walpost/") && path != "github.com/walpost/walpost/outbox" {
			t.Errorf("depends on %s", path)
		}
	}
}

// TestTableRefusesWhatHoldsOthers: a row must not stop the relay, or a consumer of another
// language.
func TestTableRefusesWhatHoldsOthers(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	conn := testkit.Connect(t, dsn)
	if _, err := outbox.Migrate(t.Context(), conn, outbox.MigrateOptions{}); err != nil {
		t.Fatal(err)
	}
	for values, refused := range map[string]bool{
		`repeat('é', 512), 9223372036854775806, '{"a": {"ce_": 1}, "walpost": "", "ce": ""}'`: false,
		`'1', null, '{}'`:                        false,
		`repeat('𠀀', 257), null, null`:           true,
		`'1', 9223372036854775807, null`:         true,
		`'1', null, '{"tenant": "a"}'`:           true,
		`'1', null, '{"tenantId": "a"}'`:         true,
		`'1', null, '{"aggregateVersion": "1"}'`: true,
		`'1', null, '{"aggregateversion": "1"}'`: true,
		`'1', null, '{"type": "a"}'`:             false, // consumers read event_type, which is never NULL
		`'1', 0, null`:                           true,
		`'1', null, '{"walpost-x": "1"}'`:        true,
		`'1', null, '{"a": "1", "ce_id": null}'`: true,
	} {
		_, err := conn.Exec(t.Context(), `insert into outbox_events (event_id, aggregate_type, event_type, occurred_at, payload, aggregate_id, aggregate_version, headers)
			select gen_random_uuid(), 'order', 'Created', now(), '{}', `+values)
		if e := (*pgconn.PgError)(nil); err != nil && (!errors.As(err, &e) || e.Code != "23514") || (err != nil) != refused {
			t.Errorf("%s: %v", values, err)
		}
	}
}

// TestTableRefusesWhatUTF8Lacks: PostgreSQL could not send such a row, nor any behind it.
func TestTableRefusesWhatUTF8Lacks(t *testing.T) {
	t.Parallel()
	admin := testkit.Connect(t, testkit.Postgres(t, 0).NewDB(t))
	for encoding, code := range map[string]string{"WIN1252": "22P05", "SQL_ASCII": "", "UTF8": ""} {
		cfg := admin.Config()
		cfg.Database += "_" + strings.ToLower(encoding)
		name := pgx.Identifier{cfg.Database}.Sanitize()
		if _, err := admin.Exec(t.Context(), "create database "+name+" encoding '"+encoding+"' locale 'C' template template0"); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _, _ = admin.Exec(context.Background(), "drop database "+name+" with (force)") })
		conn, err := pgx.ConnectConfig(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close(t.Context())
		for _, payload := range []string{"jsonb", "json", "text", "bytea"} {
			if _, err := outbox.Migrate(t.Context(), conn, outbox.MigrateOptions{SchemaOptions: outbox.SchemaOptions{Parts: outbox.Writing, Table: "of_" + payload, Payload: payload}}); err != nil {
				t.Fatal(err)
			}
			// 0x81 is no character in WIN1252, and 0x80 is the euro sign.
			for character, code := range map[int]string{0x81: code, 0x80: ""} {
				for odd := range 7 {
					if odd == 6 && payload == "bytea" {
						continue
					}
					values := []any{"'a'", "'a'", "'a'", "'a'", "'a'", "'a'", "'a'"}
					values[odd] = fmt.Sprintf("chr(%d)", character)
					_, err := conn.Exec(t.Context(), fmt.Sprintf(`insert into of_`+payload+` (event_id, aggregate_type, occurred_at, aggregate_id, event_type, tenant_id, traceparent, tracestate, headers, payload)
						values (gen_random_uuid(), 'order', now(), %s, %s, %s, %s, %s, jsonb_build_object('a', %s), ('"' || %s || '"')::`+payload+`)`, values...))
					var e *pgconn.PgError
					if (err == nil) != (code == "") || err != nil && (!errors.As(err, &e) || e.Code != code) {
						t.Errorf("%s, %s, %v: %v", encoding, payload, values, err)
					}
				}
			}
		}
	}
}

// TestTableRefusesWhatPrintsLarge: a row that is small in the table can have gigabytes when
// PostgreSQL prints it, and then a relay, or PostgreSQL itself, cannot take it.
func TestTableRefusesWhatPrintsLarge(t *testing.T) {
	t.Parallel()
	for payload, tests := range map[string]map[string]string{
		"jsonb": {
			`('[' || repeat('1e131071,', 9000) || '1]')::jsonb, null`:                      "22036",
			`('{"a":[' || repeat('[-1e1001],', 2000) || '1]}')::jsonb, null`:               "22036",
			`('[' || repeat('1e131071,', 100) || '1]')::jsonb, null`:                       "22036",
			`jsonb_build_object('a', repeat('x', 12582912)), null`:                         "23514",
			`(select v from compressed), null`:                                             "23514",
			`'{}', (select jsonb_object_agg(n, 1e131071) from generate_series(1, 3000) n)`: "22036",
			`'{}', ('{"a":[' || repeat('1e-16383,', 100) || '1]}')::jsonb`:                 "23514",
			`'{}', jsonb_build_object('a', repeat('x', 70000))`:                            "23514",
			`('[' || repeat('1e999,', 2000) || '-1e999]')::jsonb, '{"a": "b"}'`:            "",
			`jsonb_build_object('a', repeat('x', 1000000)), null`:                          "",
		},
		"json":  {`to_json(repeat('x', 12582912)), null`: "23514", `'{}', null`: ""},
		"bytea": {`convert_to(repeat('x', 6291457), 'UTF8'), null`: "23514", `'x', null`: ""},
	} {
		t.Run(payload, func(t *testing.T) {
			t.Parallel()
			dsn := testkit.Postgres(t, 0).NewDB(t)
			text, err := outbox.SQL(outbox.SchemaOptions{Payload: payload})
			if err != nil {
				t.Fatal(err)
			}
			conn := testkit.Connect(t, dsn)
			if _, err := conn.Exec(t.Context(), text+`; create temp table compressed as select ('[' || repeat('0e-16383,', 7000) || '1]')::jsonb v`); err != nil {
				t.Fatal(err)
			}
			for values, want := range tests {
				_, err := conn.Exec(t.Context(), `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, occurred_at, payload, headers)
					select gen_random_uuid(), 'order', '1', 'Created', now(), `+values)
				got := ""
				if refused := (*pgconn.PgError)(nil); errors.As(err, &refused) {
					got = refused.Code
				}
				if got != want {
					t.Errorf("%s: %v, want SQLSTATE %q", values, err, want)
				}
			}
		})
	}
}
