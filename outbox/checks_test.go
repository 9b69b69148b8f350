package outbox

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/outbox/internal/testkit"
)

// columnValue is a change to a valid row, with the SQLSTATE that it causes alone.
type columnValue struct{ column, value, code string }

// nullValue is NULL in the text format of COPY.
const nullValue = `\N`

var checkedValues = []columnValue{
	{"event_id", nullValue, "23502"},
	{"payload", nullValue, "23502"},
	{"payload", "null", ""},
	{"created_at", nullValue, "23502"},
	{"created_at", "infinity", "23514"},
	{"aggregate_type", "a b", "23514"},
	{"aggregate_type", strings.Repeat("a", 201), "23514"},
	{"aggregate_id", "", "23514"},
	{"aggregate_id", strings.Repeat("é", 512), ""},
	{"aggregate_id", strings.Repeat("é", 513), "23514"},
	{"aggregate_version", "0", "23514"},
	{"aggregate_version", "1", ""},
	{"aggregate_version", "9223372036854775807", "23514"},
	{"event_type", "", "23514"},
	{"tenant_id", strings.Repeat("é", 255), ""},
	{"tenant_id", strings.Repeat("a", 256), "23514"},
	{"traceparent", strings.Repeat("a", 513), "23514"},
	{"tracestate", strings.Repeat("a", 513), "23514"},
	{"occurred_at", "1969-12-31Z", "23514"},
	{"occurred_at", "2027-01-02Z", ""},
	{"occurred_at", "2027-01-02 00:00:01Z", "23514"},
	{"headers", `{"a": "b"}`, ""},
	{"headers", `null`, ""},
	{"headers", `[ ]`, ""},
	{"headers", `"null"`, "23514"},
	{"headers", `[{}]`, "23514"},
	{"headers", `{"tenant": "a"}`, "23514"},
	{"headers", `{"ce_id": "a"}`, "23514"},
	{"headers", `{"a": 1e1001}`, "22036"},
}

// bothForms has a table of the same name in the schemas by_constraints and by_trigger.
type bothForms struct {
	*testing.T
	conn  *pgx.Conn
	table string
}

func newBothForms(t *testing.T, conn *pgx.Conn, table, payload string) bothForms {
	f := bothForms{t, conn, table}
	for _, schema := range []string{"by_constraints", "by_trigger"} {
		f.exec("create schema if not exists " + schema)
		o := SchemaOptions{Parts: Writing, Table: pgx.Identifier{schema, table}.Sanitize(), Payload: payload, CheckByTrigger: schema == "by_trigger"}
		if _, err := Migrate(t.Context(), conn, MigrateOptions{SchemaOptions: o}); err != nil {
			t.Fatal(err)
		}
	}
	return f
}

func (f bothForms) exec(sql string) {
	f.Helper()
	if _, err := f.conn.Exec(f.Context(), sql); err != nil {
		f.Fatalf("%s: %v", sql, err)
	}
}

// write changes a valid row by insert, copy or update, rolls back, and returns the error's fields.
func (f bothForms) write(schema, verb string, changes []columnValue) string {
	row := map[string]string{
		"event_id": "00000000-0000-0000-0000-000000000001", "aggregate_type": "order", "aggregate_id": "1", "event_type": "Placed",
		"payload": "{}", "occurred_at": "2027-01-01Z", "created_at": "2027-01-01Z",
	}
	for _, c := range changes {
		row[c.column] = c.value
	}
	names := slices.Sorted(maps.Keys(row))
	var values []string
	for _, name := range names {
		values = append(values, row[name])
	}
	table, list := pgx.Identifier{schema, f.table}.Sanitize(), " ("+strings.Join(names, ", ")+") "
	literals := strings.ReplaceAll("('"+strings.Join(values, "', '")+"')", "'"+nullValue+"'", "null")
	f.exec("begin")
	defer f.exec("rollback")
	var err error
	switch verb {
	case "insert":
		_, err = f.conn.Exec(f.Context(), "insert into "+table+list+"values "+literals)
	case "copy":
		_, err = f.conn.PgConn().CopyFrom(f.Context(), strings.NewReader(strings.Join(values, "\t")+"\n"), "copy "+table+list+"from stdin")
	case "update":
		f.exec("drop trigger if exists walpost_append_only on " + table + "; insert into " + table +
			" (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at) values (gen_random_uuid(), 'a', 'a', 'a', '1', now())")
		_, err = f.conn.Exec(f.Context(), "update "+table+" set"+list+"= "+literals)
	}
	if e := (*pgconn.PgError)(nil); errors.As(err, &e) {
		return fmt.Sprintln(e.Code, e.ConstraintName, e.SchemaName == schema, e.TableName, e.ColumnName, e.Message)
	} else if err != nil {
		f.Fatal(err)
	}
	return ""
}

// compare requires the same outcome of both forms, and returns its SQLSTATE.
func (f bothForms) compare(verb string, changes ...columnValue) string {
	f.Helper()
	want, got := f.write("by_constraints", verb, changes), f.write("by_trigger", verb, changes)
	if got != want {
		f.Errorf("%s of %.40v in %s:\n    trigger: %q\nconstraints: %q", verb, changes, f.table, got, want)
	}
	code, _, _ := strings.Cut(want, " ")
	return code
}

func (f bothForms) compareEach(verb string, values ...columnValue) {
	f.Helper()
	for _, v := range values {
		if code := f.compare(verb, v); code != v.code {
			f.Errorf("%s of %.40v in %s: got SQLSTATE %q", verb, v, f.table, code)
		}
	}
}

// shadowSQL puts a failing copy of each function, operator and type that the trigger could use before pg_catalog.
const shadowSQL = `
create schema shadow;
do $$ declare r record; fail text := 'language plpgsql as ''begin raise division_by_zero; end'''; begin
  for r in select proname, oidvectortypes(proargtypes) args, prorettype::regtype result from pg_proc
            where proname in (select (regexp_matches(prosrc, '(\w+)\(', 'g'))[1] from pg_proc where proname = 'box_walpost') loop
    execute format('create function shadow.%I(%s) returns %s %s', r.proname, replace(r.args, '"any"', 'anyelement'), r.result, fail);
  end loop;
  for r in select oid, oprname, oprleft::regtype a, oprright::regtype b, oprresult::regtype result from pg_operator
            where array[oprleft, oprright]::regtype[] <@ '{int2,int4,int8,oid,text,text[],name,jsonb,timestamptz,interval}' loop
    execute format('create function shadow.op%s(%s, %s) returns %s %s', r.oid, r.a, r.b, r.result, fail);
    execute format('create operator shadow.%s (leftarg = %s, rightarg = %s, function = shadow.op%s)', r.oprname, r.a, r.b, r.oid);
  end loop;
end $$;
create temp table text (); create temp table name (); create temp table pg_attribute ();
set search_path = shadow, pg_catalog`

func TestCheckFormsAgree(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]string{
		"plain":       "",
		"replica":     "set session_replication_role = replica",
		"search_path": shadowSQL,
		"partitioned": `
			alter table by_constraints.box rename to old;
			create table by_constraints.box (like by_constraints.old including all excluding indexes) partition by range (seq);
			create table by_constraints.part partition of by_constraints.box default;
			alter table by_trigger.box rename to old;
			create table by_trigger.box (like by_trigger.old including all excluding indexes) partition by range (seq);
			create trigger walpost_checks before insert or update on by_trigger.box for each row execute function by_trigger.box_walpost();
			create table by_trigger.part partition of by_trigger.box default`,
	} {
		t.Run(name, func(t *testing.T) {
			f := newBothForms(t, testkit.Connect(t, testkit.Postgres(t, 0).NewDB(t)), "box", "jsonb")
			f.exec(prepare)
			for _, verb := range []string{"insert", "copy", "update"} {
				f.compareEach(verb, checkedValues...)
			}
		})
	}
}

func TestCheckFormsReportTheSameOfTwoViolations(t *testing.T) {
	t.Parallel()
	f := newBothForms(t, testkit.Connect(t, testkit.Postgres(t, 0).NewDB(t)), "box", "jsonb")
	values := append(slices.Clone(checkedValues), columnValue{"payload", "1e1001", "22036"})
	for i, a := range values {
		for _, b := range values[i+1:] {
			if a.code != "23502" || b.code != "22036" { // a documented difference
				f.compare("insert", a, b)
			}
		}
	}
	f.exec("alter table by_constraints.box alter payload drop not null; alter table by_trigger.box alter payload drop not null")
	if code := f.compare("insert", columnValue{"payload", nullValue, ""}, columnValue{"event_type", "", ""}); code != "23514" {
		t.Errorf("with a nullable payload: got SQLSTATE %q", code)
	}
}

func TestCheckFormsAgreeOnOddNames(t *testing.T) {
	t.Parallel()
	conn := testkit.Connect(t, testkit.Postgres(t, 0).NewDB(t))
	for _, table := range []string{"Out.Box'\"\\ $$ % new.{table};", strings.Repeat("z", 63), "a" + strings.Repeat("é", 31)} {
		newBothForms(t, conn, table, "jsonb").compareEach("insert", checkedValues...)
	}
}

func TestCheckFormsAgreeOnPayloadsAndEncodings(t *testing.T) {
	inTier2(t)
	t.Parallel()
	server := testkit.Postgres(t, 0)
	admin := testkit.Connect(t, server.NewDB(t))
	for encoding, code := range map[string]string{"WIN1252": "22P05", "SQL_ASCII": ""} {
		database := testkit.Unique("encoded")
		must(admin.Exec(t.Context(), "create database "+database+" encoding '"+encoding+"' locale 'C' template template0"))
		t.Cleanup(func() { must(admin.Exec(context.Background(), "drop database "+database+" with (force)")) })
		conn := testkit.Connect(t, server.DSN(database))
		must(conn.Exec(t.Context(), "set client_encoding = "+encoding))
		for i, payload := range payloads {
			// The other rules sort before walpost_utf8 in half of the tables, and after it in the rest.
			f := newBothForms(t, conn, []string{"a_", "z_"}[i%2]+payload, payload)
			unmapped := columnValue{"tenant_id", "\x81", code}
			f.compareEach("copy", unmapped, columnValue{"tenant_id", "\x80", ""}, columnValue{"payload", `"` + strings.Repeat("x", 12<<20) + `"`, "23514"})
			f.compare("insert", unmapped, columnValue{"event_type", "", ""})
		}
	}
}

func TestMigrateKeepsTheFormOfChecks(t *testing.T) {
	t.Parallel()
	b := setup(t)
	const form = `select relchecks || ' ' || (select count(*) from pg_trigger where tgrelid = c.oid and tgname = 'walpost_checks') from pg_class c where relname = 'outbox_events'`
	trigger := MigrateOptions{SchemaOptions: SchemaOptions{CheckByTrigger: true}}
	must(Migrate(b.ctx, b.pool, trigger))
	b.expect("10 0", form)
	b.exec("create function outbox_events_checks() returns int language sql as 'select 1'") // the application's own
	for range 2 {                                                                           // the second table finds the function of the first
		b.exec("drop table outbox_events")
		must(Migrate(b.ctx, b.pool, trigger))
		must(Migrate(b.ctx, b.pool, MigrateOptions{}))
		b.expect("0 1", form)
	}
}

// TestTriggerAfterChangeOfType follows docs/reference/outbox-checks.md while a writer stays connected.
func TestTriggerAfterChangeOfType(t *testing.T) {
	t.Parallel()
	db := testkit.Postgres(t, 0).NewDB(t)
	writer := newBothForms(t, testkit.Connect(t, db), "box", "json")
	const insert = `insert into by_trigger.box (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		values (gen_random_uuid(), 'order', '1', 'Placed', '{}', now())`
	writer.exec(insert)
	must(testkit.Connect(t, db).Exec(t.Context(), `alter table by_trigger.box alter payload type jsonb, alter event_type type varchar(200);
		alter function by_trigger.box_walpost() stable`))
	writer.exec(insert)
}
