package outbox

import (
	"slices"
	"testing"

	"github.com/walpost/walpost/outbox/internal/testkit"
)

// TestMigrateGrants: after an upgrade from version 1, each role has on every new table and function what
// it needs to go on, also where PUBLIC may not execute functions.
func TestMigrateGrants(t *testing.T) {
	t.Parallel()
	b := setup(t)
	objects, err := SchemaOptions{Parts: Consumption, Schema: "Old"}.objects()
	if err != nil {
		t.Fatal(err)
	}
	tx, err := b.pool.Begin(b.ctx) // the rollback removes the roles
	if err != nil {
		t.Fatal(err)
	}
	defer rollback(b.ctx, tx)
	m := &migration{tx: pgxTransaction{tx: tx}}
	err = m.exec(b.ctx, append(append([]string{`create schema "Old"`}, objects[0].steps[0]...),
		`create role "Grants service"; create role grants_reader; alter default privileges revoke execute on functions from public`,
		`grant select, insert, update, delete on all tables in schema "Old" to "Grants service"; grant select on all tables in schema "Old" to grants_reader`))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Migrate(b.ctx, tx, MigrateOptions{SchemaOptions: SchemaOptions{Parts: Consumption, Schema: "Old"}}); err != nil {
		t.Fatal(err)
	}
	var wrong []string
	err = tx.QueryRow(b.ctx, `select array(
		select relname || ' ' || p from pg_class, unnest('{select,insert,update,delete}'::text[]) p where relnamespace = '"Old"'::regnamespace and relkind = 'r'
		   and (not has_table_privilege('Grants service', oid, p) or has_table_privilege('grants_reader', oid, p) <> (p = 'select'))
		union all
		select proname from pg_proc where pronamespace = '"Old"'::regnamespace
		   and (not has_function_privilege('Grants service', oid, 'execute') or has_function_privilege('grants_reader', oid, 'execute')))`).Scan(&wrong)
	if err != nil || len(wrong) > 0 {
		t.Errorf("wrong privileges: %q, %v", wrong, err)
	}
}

// TestGrantsWithoutMigrate upgrades as a migration tool does, where PUBLIC may not execute functions.
func TestGrantsWithoutMigrate(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	steps := must(SchemaOptions{Parts: Consumption}.objects())[0].steps
	testkit.Exec(t, dsn, `alter default privileges revoke execute on functions from public`, text(slices.Concat(steps...)),
		`drop function retry_events, skip_event, walpost_keep_stale; drop view consumer_failures`,
		`grant execute on all routines in schema public to pg_monitor; grant select on parked_events to pg_monitor`, text(steps[len(steps)-1]))
	b := &bench{TB: t, ctx: t.Context(), pool: newPool(t, dsn)}
	b.expect("{}", `select array(select proname from pg_proc where pronamespace = 'public'::regnamespace
		and (not has_function_privilege('pg_monitor', oid, 'execute') or has_function_privilege('public', oid, 'execute')))::text`)
	b.expect("true", `select has_table_privilege('pg_monitor', 'consumer_failures', 'select')::text`)
}
