package scan

import (
	"testing"
	"time"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/poll/cursor"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot/catalog"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// TestSlowSearch checks that a slow search, as without an index, is not mistaken for a row that the server cannot
// print. Otherwise each query would return two rows.
func TestSlowSearch(t *testing.T) {
	t.Parallel()
	conn := testkit.Connect(t, testkit.Postgres(t, 0).NewDB(t))
	testkit.ExecOn(t, conn, "create table events as select n as seq from generate_series(1, 5) n")
	def, err := catalog.FindTable(t.Context(), conn, catalog.Table{Schema: "public", Name: "events"})
	must.OK(t, err)
	c := &cursor.Cursor{Lease: 10 * time.Second}
	must.OK(t, conn.QueryRow(t.Context(), "select "+pg.ServerSQL).Scan(&c.Server))
	s, err := NewScanner(t.Context(), conn, &Table{Definition: def, Number: "seq", Tracking: Tracking{Intact: "select 0"}}, c, "", 0)
	must.OK(t, err)
	_, err = s.Pin(t.Context())
	must.OK(t, err)
	s.timeout = 6 * time.Second
	const slowSQL = `select null, w.seq, w.seq, 3, null, v.*
		from (select * from {table} where (select pg_sleep(2)) is not null order by seq limit {limit}) w {values}`
	for _, want := range []int{2, 5} {
		must.OK(t, s.Query(Query{SQL: slowSQL, Limit: 10}))
		if got := len(s.Rows); got != want {
			t.Errorf("%d rows, want %d", got, want)
		}
	}
}

func TestNamesAreNotExpanded(t *testing.T) {
	t.Parallel()
	table := Table{Definition: &catalog.Definition{Table: catalog.Table{Schema: "{", Name: "{number}"}}, Number: `%s"{limit}`}
	got := table.SQL("select {number} from {table} limit {limit}", Args{"limit": 1}, Args{"limit": 2})
	if want := `select "%s""{limit}" from "{"."{number}" limit 1`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
