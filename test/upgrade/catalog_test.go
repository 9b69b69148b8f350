package upgrade

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/outbox"
)

const (
	// retiredFunctions stay in a database that has them, and no other database gets them.
	retiredFunctions = `('receive_event', 'park_event', 'event_key')`

	retiredFunctionsSQL = `select array(select pg_get_functiondef(oid) from pg_proc where proname in ` + retiredFunctions + ` order by 1)`

	// consumerCatalogSQL describes the consumer's columns, constraints, indexes, views, types and functions.
	// A view that was restored from a dump has the alias "text" for each literal in a union.
	consumerCatalogSQL = `
with relations as (
  select oid, relname, relkind, reloptions from pg_class
   where relnamespace = 'public'::regnamespace and relname !~ '^(outbox_events|effects)'
)
select array(
  select concat_ws(' ', relname, relkind, reloptions,
           case relkind when 'i' then pg_get_indexdef(oid) when 'v' then replace(pg_get_viewdef(oid), ' AS text', '') end) from relations
  union all
  select concat_ws(' ', relname, attnum, attname, format_type(atttypid, atttypmod), attnotnull, attidentity, pg_get_expr(adbin, adrelid))
    from relations r join pg_attribute on attrelid = r.oid left join pg_attrdef on (adrelid, adnum) = (attrelid, attnum)
   where attnum > 0
  union all
  select concat_ws(' ', relname, conname, pg_get_constraintdef(c.oid)) from relations r join pg_constraint c on conrelid = r.oid
  union all
  select pg_get_functiondef(oid) from pg_proc where pronamespace = 'public'::regnamespace and proname not in ` + retiredFunctions + `
  order by 1)`
)

// TestConsumerCatalogAfterMigrate upgrades each stored format of the consumer's tables, with and without
// its recorded version, and compares the result with a new installation.
func TestConsumerCatalogAfterMigrate(t *testing.T) {
	t.Parallel()
	fresh := testkit.Connect(t, testkit.Postgres(t, 0).NewDB(t))
	want := migratedCatalog(t, fresh)
	if len(queryTexts(t, fresh, retiredFunctionsSQL)) > 0 {
		t.Errorf("a new installation has one of %s", retiredFunctions)
	}
	for _, format := range []string{"1", "8", "10", "11", "12", "13", "14", "15"} {
		for name, change := range map[string]string{"recorded": "", "unrecorded": "drop table walpost.outbox_schema"} {
			t.Run(format+"/"+name, func(t *testing.T) {
				dsn := testkit.Postgres(t, 0).NewDB(t)
				testkit.Exec(t, dsn, dumpOfConsumerFormat(t, format), change)
				conn := testkit.Connect(t, dsn)
				retired := queryTexts(t, conn, retiredFunctionsSQL)
				diff := cmp.Diff(want, migratedCatalog(t, conn))
				if diff != "" {
					t.Errorf("the catalog (-new +upgraded):\n%s", diff)
				}
				if !slices.Equal(retired, queryTexts(t, conn, retiredFunctionsSQL)) {
					t.Errorf("the upgrade has changed one of %s", retiredFunctions)
				}
			})
		}
	}
}

// dumpOfConsumerFormat returns a dump that records this version of the consumer's tables. The superuser replaces its roles.
func dumpOfConsumerFormat(t *testing.T, format string) string {
	t.Helper()
	files, err := filepath.Glob("testdata/*.sql")
	must.OK(t, err)
	for _, file := range files {
		dump, err := os.ReadFile(file)
		must.OK(t, err)
		isWholeSite := strings.Count(file, ".") == 1
		if isWholeSite && strings.Contains(string(dump), "('public.processed_events', "+format+",") {
			sql := regexp.MustCompile(`\{name\}_(owner|relay|app)`).ReplaceAllString(string(dump), "postgres")
			return strings.ReplaceAll(sql, "{name}", "catalog")
		}
	}
	t.Fatalf("no dump has version %s of the consumer's tables", format)
	return ""
}

func migratedCatalog(t *testing.T, conn *pgx.Conn) []string {
	t.Helper()
	_, err := outbox.Migrate(t.Context(), conn, outbox.MigrateOptions{})
	must.OK(t, err)
	return queryTexts(t, conn, consumerCatalogSQL)
}

func queryTexts(t *testing.T, conn *pgx.Conn, sql string) []string {
	t.Helper()
	var texts []string
	must.OK(t, conn.QueryRow(t.Context(), sql).Scan(&texts))
	return texts
}
