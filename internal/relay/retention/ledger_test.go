package retention

import (
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

func TestLedgerReadsOnlyItsTable(t *testing.T) {
	t.Parallel()
	p := newPlace(t, slices.Max(testkit.Majors(t)))
	p.exec(`insert into walpost.cleaned (source_table, slice, events, id_sum, id_xor, counted, oldest, newest)
		select 'shop_' || n || '.outbox', slice, n, 2, 3, 4, now() - interval '1 day', now()
		  from generate_series(1, 500) n, unnest('{2026-01-01 10:00Z, -infinity, 2026-01-01 11:00Z}'::timestamptz[]) slice`)
	const table = "shop_7.outbox"
	p.exec("begin") // the counts of a transaction are exact
	rowsRead := func() (n int) {
		must.OK(t, p.conn.QueryRow(t.Context(), "select seq_tup_read + idx_tup_fetch from pg_stat_xact_user_tables where relid = 'walpost.cleaned'::regclass").Scan(&n))
		return n
	}
	before := rowsRead()
	l, err := openLedger(t.Context(), p.conn, table, nil)
	must.OK(t, err)
	if n := rowsRead() - before; n != 3 {
		t.Errorf("read %d rows, want the table's 3", n)
	}
	all, err := checkpoint.ReadCleaned(t.Context(), p.conn, time.Time{}, time.Time{})
	must.OK(t, err)
	want := make(map[int64]*checkpoint.Cleaned)
	for _, c := range all {
		if c.Table == table {
			want[c.Slice.Unix()] = &c
		}
	}
	if diff := cmp.Diff(want, l.lines); diff != "" {
		t.Errorf("lines differ (-want +got):\n%s", diff)
	}
}
