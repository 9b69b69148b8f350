package tablescan

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/internal/slottest"
)

func cursorOf(t *testing.T, conn *pgx.Conn, table string, sel Selection) (*Cursor, error) {
	t.Helper()
	def, err := catalog.FindTable(t.Context(), conn, catalog.Table{Schema: "public", Name: table})
	if err != nil || def == nil {
		t.Fatal(table, err)
	}
	return OpenCursor(t.Context(), conn, def, sel)
}

// ids reads the first column of at most so many more rows.
func (c *Cursor) ids(t *testing.T, most int) (list []string) {
	t.Helper()
	for len(list) < most {
		passed, err := c.Next(t.Context(), min(most-len(list), 7), func(row [][]byte, _ *Long) error {
			list = append(list, string(row[0]))
			return nil
		})
		must.OK(t, err)
		if passed == 0 {
			break
		}
	}
	return list
}

// TestCursor: rows come in their order and only once, also when others are written and
// deleted meanwhile, and the server may clean up. It needs no slot.
func TestCursor(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, map[string]string{"wal_level": "replica"}, func(t *testing.T, srv *pgserver.Server) {
		conn, other := slottest.Connect(t, srv.DSN("postgres")), slottest.Connect(t, srv.DSN("postgres"))
		slottest.Exec(t, other,
			"create table out (id text, kind text, ref int, at timestamptz default now(), seq bigint generated always as identity) partition by list (kind)",
			"create table out_a partition of out for values in ('a')", "create table out_rest partition of out default",
			"insert into out (id, kind, ref, at) select n::text, case n % 3 when 0 then 'a' when 1 then 'b' else 'c' end, n % 2, '2026-01-01Z'::timestamptz + n * interval '1 hour' from generate_series(1, 30) n",
		)
		want := func(name string, got []string, numbers ...string) {
			t.Helper()
			if diff := cmp.Diff(numbers, got); diff != "" {
				t.Errorf("%s (-want +got):\n%s", name, diff)
			}
		}
		at := func(hour int) time.Time { return time.Date(2026, 1, 1, hour, 0, 0, 0, time.UTC) }
		c, err := cursorOf(t, conn, "out", Selection{From: at(3), To: at(13)})
		if err != nil {
			t.Fatal(slottest.TwoLines(err))
		}
		if c.Total() != 10 || c.time != `"at"` || !c.Order().Exact {
			t.Errorf("%d rows by %s, %+v", c.Total(), c.time, c.Order())
		}
		want("first", c.ids(t, 4), "3", "4", "5", "6")
		if xmin := slottest.Value[*string](t, other, "select backend_xmin::text from pg_stat_activity where application_name = 'walpost/test' and query like 'select t.%'"); xmin != nil {
			t.Errorf("a snapshot is held: %s", *xmin)
		}
		place := c.Place()
		slottest.Exec(t, other, "delete from out where id in ('8', '9')", "vacuum out", "insert into out (id, kind, ref, at) values ('new', 'a', 1, '2026-01-01 08:00Z'), ('new', 'c', 1, '2026-01-01 08:00Z')")
		want("the rest", c.ids(t, 100), "7", "10", "11", "12")

		// Another process goes on.
		sel := Selection{From: at(3), To: at(13), WrittenBefore: slottest.Value[string](t, other, "select min(xmin::text::bigint) + 1 from out")}
		if c, err = cursorOf(t, conn, "out", sel); err != nil {
			t.Fatal(slottest.TwoLines(err))
		}
		if passed, found, err := c.Seek(t.Context(), place); err != nil || !found || passed != 4 {
			t.Errorf("%d passed, found %t, %v", passed, found, err)
		}
		want("after it has gone on", c.ids(t, 100), "7", "10", "11", "12")
		if c, err = cursorOf(t, conn, "out", sel); err != nil {
			t.Fatal(slottest.TwoLines(err))
		}
		if _, found, err := c.Seek(t.Context(), "0 (0,0) 0"); err != nil || found {
			t.Errorf("a row that is gone: found %t, %v", found, err)
		}
		want("from the beginning", c.ids(t, 2), "3", "4")

		if c, err = cursorOf(t, conn, "out", Selection{Any: []map[string]string{{"kind": "a", "ref": "0"}, {"id": "7"}}}); err != nil {
			t.Fatal(slottest.TwoLines(err))
		}
		want("by column", c.ids(t, 100), "6", "7", "12", "18", "24", "30")

		slottest.Exec(t, other, "create table plain (id text)", "insert into plain values ('1')", "create role reader login")
		if _, err := cursorOf(t, conn, "plain", Selection{From: at(0)}); !errors.Is(err, catalog.ErrTable) || !strings.Contains(slottest.TwoLines(err), "--time-column") {
			t.Errorf("no time: %s", slottest.TwoLines(err))
		}
		if _, err := cursorOf(t, conn, "out", Selection{Any: []map[string]string{{"ref": "x"}}}); !errors.Is(err, catalog.ErrTable) {
			t.Errorf("no number: %s", slottest.TwoLines(err))
		}
		if _, err := cursorOf(t, slottest.Connect(t, srv.DSNAs("postgres", "reader", "")), "out", Selection{}); !errors.Is(err, catalog.ErrDenied) || !strings.Contains(slottest.TwoLines(err), `grant select on "public"."out" to "reader"`) {
			t.Errorf("no right: %s", slottest.TwoLines(err))
		}
	})
}

// TestCursorPlan: the rows are found by their place, and not by reading the table.
// TestNewerRows: rows that were written while an older transaction was open are counted, with their times. Later ones are not.
func TestNewerRows(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, map[string]string{"wal_level": "replica"}, func(t *testing.T, srv *pgserver.Server) {
		conn, open, other := slottest.Connect(t, srv.DSN("postgres")), slottest.Connect(t, srv.DSN("postgres")), slottest.Connect(t, srv.DSN("postgres"))
		slottest.Exec(t, other, "create table out (id int, at timestamptz default now())", "create table plain (id int)", "insert into out values (1, '2026-01-01 01:00Z')")
		slottest.Exec(t, open, "begin")
		point := slottest.Value[string](t, open, "select pg_current_xact_id()::text")
		slottest.Exec(t, other, "insert into out values (2, '2026-01-01 02:00Z')", "insert into out values (3, '2026-01-01 03:00Z')", "insert into out values (4, '2026-01-02Z')", "insert into plain values (1)")
		next := slottest.Value[string](t, other, "select pg_snapshot_xmax(pg_current_snapshot())::text")
		slottest.Exec(t, other, "insert into out values (5, '2026-01-01 04:00Z')")
		at := func(hour int) time.Time { return time.Date(2026, 1, 1, hour, 0, 0, 0, time.UTC) }
		for _, test := range []struct {
			table string
			sel   Selection
			want  Span
		}{{"out", Selection{To: at(12)}, Span{2, at(2), at(3)}}, {"out", Selection{Any: []map[string]string{{"id": "4"}}}, Span{1, at(24), at(24)}}, {"plain", Selection{}, Span{Rows: 1}}} {
			test.sel.WrittenBefore = point
			c, err := cursorOf(t, conn, test.table, test.sel)
			if err != nil {
				t.Fatal(slottest.TwoLines(err))
			}
			if got, err := c.Newer(t.Context(), test.sel, next); err != nil || got != test.want {
				t.Errorf("%s: %d rows, and %+v, want %+v, %v", test.table, c.Total(), got, test.want, err)
			}
		}
	})
}

func TestCursorPlan(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, map[string]string{"track_commit_timestamp": "on"}, func(t *testing.T, srv *pgserver.Server) {
		conn, other := slottest.Connect(t, srv.DSN("postgres")), slottest.Connect(t, srv.DSN("postgres"))
		slottest.Exec(t, other, "create table out (id text)", "insert into out select n::text from generate_series(1, 20000) n", "analyze out")
		c, err := cursorOf(t, conn, "out", Selection{From: time.Now().Add(-time.Hour)})
		if err != nil {
			t.Fatal(slottest.TwoLines(err))
		}
		if list := c.ids(t, 100_000); len(list) != 20_000 || !slices.IsSortedFunc(list, func(a, b string) int { return cmpNumbers(a, b) }) {
			t.Errorf("%d rows, or in another order", len(list))
		}
		_ = conn.Close(context.Background()) // the server sends its counters when a session ends
		testkit.Await(t, "its counters", func() bool {
			return slottest.Value[int](t, other, "select seq_tup_read from pg_stat_user_tables where relname = 'out'") >= 20_000
		})
		if read := slottest.Value[int](t, other, "select seq_tup_read from pg_stat_user_tables where relname = 'out'"); read > 100_000 {
			t.Errorf("%d rows were read one by one", read)
		}
	})
}

func cmpNumbers(a, b string) int {
	if len(a) != len(b) {
		return len(a) - len(b)
	}
	return strings.Compare(a, b)
}
