package poll

import (
	"math"
	"strconv"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot"
)

// TestSlowSearch: the server takes long to find new rows, as without an index. That is not taken for a row that it cannot print: else each
// query would give two rows.
func TestSlowSearch(t *testing.T) {
	t.Parallel()
	conn := testkit.Connect(t, testkit.Postgres(t, 0).NewDB(t))
	testkit.ExecOn(t, conn, "create table events as select n as seq from generate_series(1, 5) n")
	table := slot.Table{Schema: "public", Name: "events"}
	s := &Stream{opt: Options{Table: table, Lease: DefaultLease}, reader: conn, outbox: &outbox{table: table, number: "seq"}, patience: 6 * time.Second}
	s.page.table, s.page.number = table, "seq"
	must.OK(t, conn.QueryRow(t.Context(), "select 'events'::regclass::oid, "+s.outbox.formSQL()+", "+serverSQL).Scan(&s.page.oid, &s.page.form, &s.cursor.server))
	for _, want := range []int{2, 5} {
		must.OK(t, s.ask(func(values string, most int) (string, error) {
			return "select null, w.seq::bigint, '3', null, v.* from (select * from public.events where (select pg_sleep(2)) is not null order by seq limit " + strconv.Itoa(most) + ") w" + values, nil
		}, math.MinInt64, 10))
		if got := len(s.page.list); got != want {
			t.Errorf("%d rows, want %d", got, want)
		}
	}
}
