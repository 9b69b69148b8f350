package checkpoint_test

import (
	"math"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestOtherSlots: a table has moved to another slot. The old one knows since when.
func TestOtherSlots(t *testing.T) {
	t.Parallel()
	dsn := withTables(t)
	conn := testkit.Connect(t, dsn)
	var next string
	must.OK(t, conn.QueryRow(t.Context(), "select current_database() || '_next'").Scan(&next))
	for _, name := range []string{"before", next} {
		s := newStore(t, dsn, name)
		claim(t, s, "first")
		must.OK(t, s.Save(t.Context(), checkpoint.Checkpoint{
			SystemID: "7000", Timeline: 1, LSN: 0x200, KafkaCluster: "k", Tables: []string{"42 public.orders"}, Publication: `{"Tables": [{"OID": 42}]}`,
			Offsets: map[checkpoint.Partition]int64{{Topic: name}: 1, {Topic: name, Number: 1}: 1},
		}, false))
	}
	before, unknown := newStore(t, dsn, "before"), pglogrepl.LSN(math.MaxUint64)
	look := func(when, table string, want ...checkpoint.OtherSlot) {
		t.Helper()
		list, err := before.OtherSlots(t.Context(), table)
		must.OK(t, err)
		if diff := cmp.Diff(append([]checkpoint.OtherSlot{}, want...), list); diff != "" {
			t.Errorf("%s: %s", when, diff)
		}
	}
	look("another table", "43 public.others")
	look("after a dump", "00 public.orders", checkpoint.OtherSlot{Slot: next, Since: unknown})
	look("a slot of a standby", "42 public.orders", checkpoint.OtherSlot{Slot: next, Reads: true, Since: unknown})
	testkit.Exec(t, dsn, "update walpost.checkpoint set saved_at = now() - interval '2 hours'")
	look("a slot that is gone", "42 public.orders", checkpoint.OtherSlot{Slot: next, Since: unknown})
	testkit.Exec(t, dsn, checkpoint.CreateCursor, "insert into walpost.poll_cursor (source, outbox, system_identifier, database_oid, done_snapshot) values ('"+next+"', 'public.orders', '7000', 1, pg_current_snapshot())")
	look("a cursor", "42 public.orders", checkpoint.OtherSlot{Slot: next, Reads: true, Since: unknown})
	testkit.Exec(t, dsn, "delete from walpost.poll_cursor")
	testkit.Exec(t, dsn, "select pg_create_logical_replication_slot('"+next+"', 'pgoutput')")
	look("a table that it always had", "42 public.orders", checkpoint.OtherSlot{Slot: next, Reads: true, Since: unknown})
	for _, at := range []pglogrepl.LSN{0x110, 0x130} {
		must.OK(t, newStore(t, dsn, next).NoteGap(t.Context(), checkpoint.Gap{From: at - 1, To: at, Reason: checkpoint.PublicationChanged, Tables: []string{"42 public.orders"}, Only: true}))
		look("a new table", "42 public.orders", checkpoint.OtherSlot{Slot: next, Reads: true, Since: at})
	}
	testkit.Exec(t, dsn, `update walpost.checkpoint set publication = '{"Tables": [{"OID": 43}]}'`)
	look("a table that it does not read any more", "42 public.orders", checkpoint.OtherSlot{Slot: next, Since: 0x130})
}
