package slot

import (
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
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
			exec(t, connect(t, dsn), "create table box (n int, kind text, at timestamptz) partition by "+c.key,
				"create table wanted partition of box "+c.wanted, "create table other partition of box "+c.other,
				"insert into box select 1, 'a', "+from+" from generate_series(1, 600)",
				"insert into box select 2, 'b', "+to+" from generate_series(1, 600)")
			conn := connect(t, dsn)
			exec(t, conn, "begin")
			count := func(where string) (n int) {
				def := &Definition{Table: Table{"public", "box"}, Partitioned: true}
				must.OK(t, EachRow(t.Context(), conn, def, []string{"n"}, where, func([][]byte, *Long) error { n++; return nil }))
				return n
			}
			if n := count(" where n = 1"); n != 600 {
				t.Errorf("read %d rows, want 600", n)
			}
			if blocks := value[int](t, conn, "select pg_stat_get_xact_blocks_fetched('other'::regclass)"); c.prunes && blocks > 50 {
				t.Errorf("visited %d blocks of the other partition", blocks)
			}
			if n := count(" order by ctid"); n != 1200 {
				t.Errorf("read %d rows of both partitions, want 1200", n)
			}
		})
	}
}
