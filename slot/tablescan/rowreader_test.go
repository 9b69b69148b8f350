package tablescan

import (
	"fmt"
	"slices"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/internal/slottest"
)

// TestRowsAreReadInTheirPartitions checks that every row is found, and that a plain key spares the other partitions.
func TestRowsAreReadInTheirPartitions(t *testing.T) {
	t.Parallel()
	const from, to = "'2027-01-01 00:00:00.5+01'", "'2027-01-02'"
	for name, c := range map[string]struct {
		key, wanted, other string
		prunes             bool
	}{
		"range":      {"range (at)", "for values from (" + from + ") to (" + to + ")", "for values from (" + to + ") to (maxvalue)", true},
		"default":    {"list (n)", "default", "for values in (2)", true},
		"hash":       {"hash (n)", "for values with (modulus 2, remainder 0)", "for values with (modulus 2, remainder 1)", false},
		"expression": {"list ((n + 1))", "for values in (2)", "default", false},
		"collation":  {"list (kind)", "for values in ('a')", "default", false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dsn := testkit.Postgres(t, 0).NewDB(t)
			slottest.Exec(t, slottest.Connect(t, dsn), "create table box (n int, kind text, at timestamptz) partition by "+c.key,
				"create table wanted partition of box "+c.wanted, "create table other partition of box "+c.other,
				"insert into box select 1, 'a', "+from+" from generate_series(1, 600)",
				"insert into box select 2, 'b', "+to+" from generate_series(1, 600)")
			conn := slottest.Connect(t, dsn)
			slottest.Exec(t, conn, "begin")
			count := func(where string) (n int) {
				def := &catalog.Definition{Table: catalog.Table{Schema: "public", Name: "box"}, Partitioned: true}
				must.OK(t, EachRow(t.Context(), conn, def, []string{"n"}, where, func([][]byte, *Long) error { n++; return nil }))
				return n
			}
			if n := count(" where n = 1"); n != 600 {
				t.Errorf("read %d rows, want 600", n)
			}
			if blocks := slottest.Value[int](t, conn, "select pg_stat_get_xact_blocks_fetched('other'::regclass)"); c.prunes && blocks > 50 {
				t.Errorf("visited %d blocks of the other partition", blocks)
			}
			if n := count(" order by ctid"); n != 1200 {
				t.Errorf("read %d rows of both partitions, want 1200", n)
			}
		})
	}
}

// TestRowsOfManyPartitions: the rows keep their order, and the server does not look for each of them in all partitions.
func TestRowsOfManyPartitions(t *testing.T) {
	t.Parallel()
	const partitions = 2*partitionsAtOnce + 1
	conn := slottest.Connect(t, testkit.Postgres(t, 0).NewDB(t))
	slottest.Exec(t, conn, "create table box (n int) partition by list (n)")
	var want, got []string
	for n := range partitions {
		slottest.Exec(t, conn, fmt.Sprintf("create table box_%[1]d partition of box for values in (%[1]d); insert into box values (%[1]d)", n))
		want = append(want, fmt.Sprint(n))
	}
	slottest.Exec(t, conn, "begin")
	const visitsSQL = "select pg_stat_get_xact_blocks_fetched('box_0'::regclass)"
	before := slottest.Value[int](t, conn, visitsSQL)
	def := &catalog.Definition{Table: catalog.Table{Schema: "public", Name: "box"}, Partitioned: true}
	must.OK(t, EachRow(t.Context(), conn, def, []string{"n"}, " order by n", func(row [][]byte, _ *Long) error {
		got = append(got, string(row[0]))
		return nil
	}))
	if visits := slottest.Value[int](t, conn, visitsSQL) - before; !slices.Equal(got, want) || visits >= partitions {
		t.Errorf("%d visits to the first partition, and the rows %v", visits, got)
	}
}
