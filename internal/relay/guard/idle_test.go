package guard

import (
	"errors"
	"strings"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

func TestReleaseWithAnEmptyTable(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	testkit.Exec(t, dsn, append([]string{"create schema walpost"}, checkpoint.Statements()...)...)
	testkit.Exec(t, dsn, "create table busy as select 1 as n", "create table unused (n int)",
		"create table counted as select 1 as n", "create table uncounted as select 1 as n", "truncate counted, uncounted",
		"create table deleting as select 1 as n", "delete from deleting",
		`insert into walpost.checkpoint (slot, system_identifier, timeline, lsn, kafka_cluster, published_before, written_by, tables)
		 values ('orders', '7', 1, '0/1', '', pg_current_xact_id(), pg_current_xact_id(),
		         array['counted'::regclass::oid || ' public.counted', 'deleting'::regclass::oid || ' public.deleting'])`)
	conn := testkit.Connect(t, dsn)
	testkit.Await(t, "the statistics", func() (counted bool) {
		must.OK(t, conn.QueryRow(t.Context(), "select pg_stat_get_tuples_inserted('uncounted'::regclass) > 0").Scan(&counted))
		return counted
	})
	for names, want := range map[string]bool{"busy unused": false, "busy counted": false, "busy uncounted": true, "busy deleting": true, "unused counted": true} {
		var tables []catalog.Table
		for name := range strings.FieldsSeq(names) {
			tables = append(tables, catalog.Table{Schema: "public", Name: name})
		}
		_, err := PlanRelease(t.Context(), conn, conn, &slot.Info{Name: "orders", SystemID: "7"}, tables)
		if _, refused := errors.AsType[Refusal](err); refused != want || !refused && err != nil {
			t.Errorf("%s: got %v, want a refusal: %t", names, err, want)
		}
	}
}
