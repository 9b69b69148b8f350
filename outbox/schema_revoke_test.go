package outbox

import (
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/outbox/internal/testkit"
)

// openRelationsSQL lists the relations that anonymous clients can use, and those on which pg_monitor has lost its default privileges.
const openRelationsSQL = `select coalesce(string_agg(relname, ' ' order by relname), '') from pg_class
 where relowner = current_user::regrole and relkind in ('r', 'v', 'S')
   and (has_table_privilege('anon', oid, 'select, update') or has_table_privilege('authenticated', oid, 'select, update')
        or not has_table_privilege('pg_monitor', oid, 'select'))`

// TestNewTablesAreClosed installs the tables in each way, under names that need quoting. The rollback removes the roles.
func TestNewTablesAreClosed(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	const schema = `it's $walpost$ {table}`
	o := SchemaOptions{Schema: schema, Table: `"` + schema + `"."%s $$"`}
	consumer := must(o.objects())[3].steps
	conn := testkit.Connect(t, testkit.Postgres(t, 0).NewDB(t))
	run := func(tx pgx.Tx, statements ...string) {
		for _, statement := range statements {
			must(tx.Exec(ctx, statement))
		}
	}
	migrate := func(tx pgx.Tx) { must(Migrate(ctx, tx, MigrateOptions{SchemaOptions: o})) }
	for name, test := range map[string]struct {
		install func(pgx.Tx)
		open    string
	}{
		"Migrate":    {migrate, ""},
		"Statements": {func(tx pgx.Tx) { run(tx, must(Statements(o))...) }, ""},
		"existing tables keep their privileges": {func(tx pgx.Tx) {
			migrate(tx)
			run(tx, `grant select on consumer_groups, consumer_health, processed_events to anon; drop view consumer_failures`)
			for _, step := range consumer[1:] {
				run(tx, step...)
			}
		}, "consumer_groups consumer_health processed_events"},
	} {
		tx := must(conn.Begin(ctx))
		run(tx, `create role anon; create role authenticated; create role closing_owner superuser; set local role closing_owner;
			alter default privileges grant all on tables to anon, authenticated, public, pg_monitor;
			alter default privileges grant all on sequences to anon, pg_monitor`,
			`create schema "`+schema+`"; set local search_path = "`+schema+`"`)
		test.install(tx)
		if open := must(scanText(tx.QueryRow(ctx, openRelationsSQL))); open != test.open {
			t.Errorf("%s: got %q, want %q", name, open, test.open)
		}
		rollback(ctx, tx)
	}
}
