package stored

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// value returns the only value of a query.
func value[T any](t *testing.T, conn *pgx.Conn, sql string, args ...any) (v T) {
	t.Helper()
	must.OK(t, conn.QueryRow(t.Context(), "select "+sql, args...).Scan(&v))
	return v
}

// TestSQL checks each SQL fragment against the literals that the Go decoders are tested with.
func TestSQL(t *testing.T) {
	t.Parallel()
	conn, err := pgx.Connect(t.Context(), testkit.Postgres(t, 0).NewDB(t))
	must.OK(t, err)
	defer func() { _ = conn.Close(t.Context()) }()

	t.Run("tables", func(t *testing.T) {
		from := " from " + TablesSQL("array[$1::text]") + " t"
		for entry, want := range tableEntries {
			var got Table
			must.OK(t, conn.QueryRow(t.Context(), "select oid, name, replaced, dumped"+from+" where entry = $1", entry).Scan(&got.OID, &got.Name, &got.Replaced, &got.Dumped))
			equal(t, entry, got, want)
			equal(t, "dumped", value[string](t, conn, DumpedTableSQL("$1::text"), want.Name), Table{Name: want.Name, Dumped: true}.String())
		}
		equal(t, "no OID in a bare name", value[bool](t, conn, "oid is null and name = $1"+from, `"7 up".outbox`), true)
	})

	t.Run("mark", func(t *testing.T) {
		const mark = `{"Name":"walpost","OID":16423,"Insert":true,"Tables":[{"Schema":"7 up","Name":"it's \"x\"","OID":4294967295,"Membership":16424}]}`
		equal(t, "tables", value[string](t, conn, "concat_ws('|', oid, schema, name) from "+MarkTablesSQL("$1")+" t", mark), `4294967295|7 up|it's "x"`)
		equal(t, "no mark", value[int](t, conn, "count(*) from "+MarkTablesSQL("$1")+" t", ""), 0)
		for oid, want := range map[uint32]bool{4294967295: true, 16423: false} {
			equal(t, "has table", value[bool](t, conn, MarkHasTableSQL("$1", "$2::oid"), mark, oid), want)
		}
		equal(t, "no mark has a table", value[bool](t, conn, MarkHasTableSQL("$1", "1"), ""), false)

		const a, b = `[{"Schema":"public","Name":"a","OID":1}]`, `[{"Schema":"public","Name":"b","OID":2}]`
		with, has := MarkWithUnpublishedSQL("$1::text", "$2::text::jsonb"), MarkHasUnpublishedSQL("$1::text", "$2::text::jsonb")
		withA := value[string](t, conn, with, mark, a)
		withBoth := value[string](t, conn, with, withA, b)
		same(t, "unpublished", []bool{
			value[bool](t, conn, has, mark, a), value[bool](t, conn, has, withA, b), value[bool](t, conn, has, withBoth, a), value[bool](t, conn, has, withBoth, b),
		}, []bool{false, false, true, true})
	})

	t.Run("partitions", func(t *testing.T) {
		const a, b = `{"OID": 1, "File": 1, "Name": "a", "Parent": "p"}`, `{"OID": 2, "File": 2, "Name": "b", "Parent": "p"}`
		except := PartitionsExceptSQL("list", "other")
		const from = " from (select $1::text::jsonb as list, $2::text::jsonb as other offset 0) lists"
		for entry, missing := range map[string]bool{
			a: false,
			`{"OID": 1, "File": 1, "Name": "renamed", "Parent": "q"}`: false,
			`{"OID": 1, "File": 3, "Name": "a", "Parent": "p"}`:       true,
			`{"OID": 3, "File": 3, "Name": "a", "Parent": "p"}`:       true,
			`{"Name": "a", "Parent": "q"}`:                            false,
			`{"Name": "c", "Parent": "p"}`:                            true,
		} {
			equal(t, entry, value[bool](t, conn, except+" is not null"+from, "["+entry+"]", "["+a+","+b+"]"), missing)
		}
		equal(t, "the difference", value[string](t, conn, except+"::text"+from, "["+a+","+b+"]", "["+a+"]"), "["+b+"]")
		equal(t, "an unknown list", value[bool](t, conn, except+" is null"+from, "["+a+"]", nil), true)

		var plan string
		must.OK(t, conn.QueryRow(t.Context(), "explain (format yaml) select "+except+from, "[]", "[]").Scan(&plan))
		equal(t, "the other list is read once in "+plan, strings.Contains(plan, "hashed SubPlan"), true)
	})

	t.Run("topic id", func(t *testing.T) {
		for cluster, want := range topicIDByCluster {
			equal(t, cluster, value[string](t, conn, "coalesce("+TopicIDInSQL("$1::text", "$2::text")+", '')", topicID, cluster), want)
			if want != "" {
				equal(t, "encoded", value[TopicID](t, conn, TopicIDSQL("$1::text", "$2::text"), cluster, want), topicID)
			}
		}
	})

	t.Run("statistics", func(t *testing.T) {
		for p, want := range statsPeriods {
			equal(t, string(p[0]+" after "+p[1]), value[bool](t, conn, StatsPeriodContinuesSQL("$1::text", "$2::text"), p[0], p[1]), want)
		}
		now := value[StatsPeriod](t, conn, StatsPeriodSQL("'00000007000000000000002A'"))
		prefix := value[StatsPeriod](t, conn, "oid || ' 00000007' from pg_database where datname = current_database()")
		equal(t, string(now), now.Continues(prefix), true)
	})

	t.Run("sources", func(t *testing.T) {
		for s, want := range sources {
			equal(t, string(s), value[bool](t, conn, IsCursorSQL("$1::text"), s), want.isCursor)
			equal(t, string(s), value[string](t, conn, ShareCursorSQL("$1::text"), s), want.cursor)
			for other, parts := range sources {
				equal(t, string(s+" and "+other), value[bool](t, conn, SameRelaySQL("$1::text", "$2::text"), s, other), want.cursor == parts.cursor && want.of == parts.of)
			}
		}
	})

	t.Run("version", func(t *testing.T) {
		equal(t, "encoded", VersionComment(12), "walpost schema version 12")
		for comment, want := range map[string]int{VersionComment(12): 12, VersionComment(12) + " of 13": 0, "": 0} {
			equal(t, comment, value[int](t, conn, "coalesce("+VersionSQL("$1::text")+", 0)", comment), want)
		}
	})
}
