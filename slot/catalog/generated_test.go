package catalog

import (
	"slices"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot/internal/slottest"
)

// TestPublishedColumns compares the answer for a locked table with that of pg_publication_tables.
func TestPublishedColumns(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 18).NewDB(t)
	migration := testkit.Connect(t, dsn)
	slottest.Exec(t, migration,
		`create table top (gone int, id int, kept int generated always as (id + 1) stored, computed int generated always as (id + 2) virtual)
		 partition by range (id)`,
		"alter table top drop gone", "create table leaf partition of top for values from (0) to (10)")
	want := map[string][]string{}
	for name, definition := range map[string]string{
		"plain":     "for table top",
		"stored":    "for table top with (publish_generated_columns = stored)",
		"listed":    "for table top (id, kept) with (publish_via_partition_root = true)",
		"unlisted":  "for table leaf (id) with (publish_generated_columns = stored)",
		"whole":     "for all tables with (publish_generated_columns = stored)",
		"by_schema": "for tables in schema public",
	} {
		slottest.Exec(t, migration, "create publication "+name+" "+definition)
		var columns []string
		const view = "select array(select unnest(attnames)::text from pg_publication_tables where pubname = $1 order by 1)"
		must.OK(t, migration.QueryRow(t.Context(), view, name).Scan(&columns))
		want[name] = columns
	}
	var oid uint32
	must.OK(t, migration.QueryRow(t.Context(), "select 'top'::regclass::oid").Scan(&oid))
	slottest.Exec(t, migration, "begin; lock table top")
	conn := slottest.Connect(t, dsn)
	for name, columns := range want {
		if got, err := publishedColumns(t.Context(), conn, oid, name); err != nil || !slices.Equal(got, columns) {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, columns)
		}
	}
}
