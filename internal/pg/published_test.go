package pg

import (
	"slices"
	"strconv"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

var tablesToPublish = []string{
	"create schema other", "create schema empty",
	"create table plain (id int primary key)", "create table heir () inherits (plain)", "create table other.plain (id int)",
	"create unlogged table unlogged (id int)", "create temporary table temporary (id int)",
	"create view other.view as select 1", "create materialized view other.stored as select 1", "create sequence other.numbers",
	"create table top (id int primary key) partition by range (id)",
	"create table other.mid partition of top for values from (0) to (10) partition by range (id)",
	"create table leaf partition of other.mid for values from (0) to (5)",
	"create table other.leaf partition of other.mid for values from (5) to (8)",
	"create unlogged table other.unlogged partition of other.mid for values from (8) to (10)",
	"create table sibling partition of top for values from (10) to (20)",
	"create table other.childless (id int) partition by range (id)",
	"create foreign data wrapper nothing", "create server nowhere foreign data wrapper nothing",
	"create table archived (id int) partition by range (id)",
	"create foreign table archive partition of archived for values from (0) to (10) server nowhere",
}

// publicationKinds has the first major version of each way to define a publication.
var publicationKinds = map[string]int{
	"":                                              14,
	"for all tables":                                14,
	"for table plain":                               14,
	"for table only plain, other.childless":         14,
	"for table top":                                 14,
	"for table other.mid":                           14,
	"for table leaf, sibling":                       14,
	"for table top, leaf":                           14,
	"for table archived":                            14,
	"for tables in schema public":                   15,
	"for tables in schema other, empty":             15,
	"for tables in schema other, table top":         15,
	"for all tables except (table top, only plain)": 19,
}

// TestPublishedTables compares the subqueries with the server's own answers, while all tables are locked.
func TestPublishedTables(t *testing.T) {
	t.Parallel()
	for _, major := range testkit.Majors(t) {
		t.Run(strconv.Itoa(major), func(t *testing.T) {
			t.Parallel()
			dsn := testkit.Postgres(t, major).NewDB(t)
			migration := testkit.Connect(t, dsn)
			for _, sql := range tablesToPublish {
				testkit.ExecOn(t, migration, sql)
			}
			for kind, since := range publicationKinds {
				for _, viaRoot := range []string{"false", "true"} {
					if major >= since {
						testkit.ExecOn(t, migration, "create publication "+QuoteIdent(viaRoot+" "+kind)+" "+kind+" with (publish_via_partition_root = "+viaRoot+")")
					}
				}
			}
			list := func(conn *pgx.Conn, columns, from string) []string {
				rows, _ := conn.Query(t.Context(), "select distinct concat_ws(' ', "+columns+") from "+from+" order by 1")
				found, err := pgx.CollectRows(rows, pgx.RowTo[string])
				must.OK(t, err)
				return found
			}
			const names, family = "pubname, schemaname, tablename", "c.oid, t.relid::oid, t.parentrelid::oid"
			wantTables := list(migration, names, "pg_publication_tables")
			wantPartitions := list(migration, family, "pg_class c, pg_partition_tree(c.oid) t where level > 0")
			testkit.ExecOn(t, migration, "begin; lock table plain, other.plain, top, other.childless, archived")

			conn := testkit.Connect(t, dsn)
			testkit.ExecOn(t, conn, "set lock_timeout = '1s'")
			if got := list(conn, names, PublishedTables(conn)+" t"); !slices.Equal(got, wantTables) {
				t.Errorf("published tables: missing %q, extra %q", without(wantTables, got), without(got, wantTables))
			}
			if got := list(conn, family, "pg_class c, lateral "+Partitions("c.oid")+" t"); !slices.Equal(got, wantPartitions) {
				t.Errorf("partitions: got %q, want %q", got, wantPartitions)
			}
		})
	}
}

func without(all, others []string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(s string) bool { return slices.Contains(others, s) })
}
