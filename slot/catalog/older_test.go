package catalog

import (
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot/internal/slottest"
)

func TestI9MayHaveOlderRows(t *testing.T) {
	t.Parallel()
	const write = `insert into box (day) values (0)`
	for name, c := range map[string]struct {
		before, after []string // the creation of the slot
		want          bool
	}{
		"empty":           {},
		"emptied":         {before: []string{write, "delete from box"}, after: []string{write}},
		"only newer rows": {after: []string{"begin; savepoint s;" + write + "; commit", write}},
		"only older rows": {before: []string{write}, want: true},
		"both":            {before: []string{write}, after: []string{write}, want: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			conn, _, _ := partitionedBox(t, 0)
			slot := testkit.Unique("older")
			slottest.Exec(t, conn, "set synchronous_commit = on")
			slottest.Exec(t, conn, c.before...)
			slottest.Exec(t, conn, "select pg_create_logical_replication_slot('"+slot+"', 'pgoutput', true)")
			slottest.Exec(t, conn, c.after...)
			got, err := MayHaveOlderRows(t.Context(), conn, slot, "pub", []Table{{"public", "box"}, {"public", "missing"}})
			must.OK(t, err)
			if got != c.want {
				t.Errorf("got %t", got)
			}
		})
	}
}

func TestMayHaveOlderRowsStopsAtTheFirst(t *testing.T) {
	t.Parallel()
	conn, _, _ := partitionedBox(t, 0)
	slot := testkit.Unique("older")
	slottest.Exec(t, conn, `insert into box (day) select 0 from generate_series(1, 100)`,
		"select pg_create_logical_replication_slot('"+slot+"', 'pgoutput', true)", "begin")
	older, err := MayHaveOlderRows(t.Context(), conn, slot, "pub", []Table{{"public", "box"}})
	must.OK(t, err)
	var read int64
	must.OK(t, conn.QueryRow(t.Context(), `select pg_stat_get_xact_tuples_returned('other'::regclass)`).Scan(&read))
	if !older || read != 1 {
		t.Errorf("got %t after reading %d rows", older, read)
	}
}
