package checkpoint_test

import (
	"testing"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

func TestI9ConfirmAbandonsNothing(t *testing.T) {
	t.Parallel()
	dsn := withTables(t)
	s := newStore(t, dsn, "orders")
	conn := testkit.Connect(t, dsn)
	claim(t, s, "first")
	endAt := func(to pglogrepl.LSN) checkpoint.Gap {
		must.OK(t, s.NoteGap(t.Context(), checkpoint.Gap{From: 0x100, To: to, Reason: checkpoint.SlotMissing}))
		return gaps(t, s)[0]
	}
	backfill := func(result checkpoint.Backfill) checkpoint.Gap {
		_, err := checkpoint.RequestRefill(t.Context(), conn, "orders", gaps(t, s), checkpoint.Wanted{})
		must.OK(t, err)
		must.OK(t, s.RefillFailed(t.Context(), gaps(t, s), result))
		return gaps(t, s)[0]
	}
	confirm := func(when string, g checkpoint.Gap, want bool) {
		t.Helper()
		if closed, err := checkpoint.ConfirmGap(t.Context(), conn, g, "test"); err != nil || closed != want || (len(gaps(t, s)) == 0) != want {
			t.Fatalf("%s: closed %t, %v", when, closed, err)
		}
	}
	unproven := unprovenResult(0x300)

	confirm("before the backfill", endAt(0x200), false)
	confirm("after a deletion", backfill(doubtfulResult("1 rows were deleted")), false)
	read := backfill(unproven)
	for _, to := range []pglogrepl.LSN{0, 0x400} {
		grown := endAt(to)
		if grown.Backfill.Ended() {
			t.Errorf("a gap that has grown counts as backfilled: %+v", grown)
		}
		confirm("after the slot was lost again", grown, false)
		confirm("read before the slot was lost again", read, false)
	}
	confirm("backfilled to its end", endAt(0x300), true)
}

func TestI9UnprovenGapOfAPublication(t *testing.T) {
	t.Parallel()
	s := newStore(t, withTables(t), "orders")
	claim(t, s, "first")
	gap := checkpoint.Gap{From: 0x100, To: 0x200, Reason: checkpoint.PublicationChanged, PublishedBefore: "700"}
	must.OK(t, s.NoteGap(t.Context(), gap))
	must.OK(t, s.RequestAutoRefill(t.Context()))
	must.OK(t, s.RefillFailed(t.Context(), gaps(t, s), unprovenResult(0x200)))
	for _, gap.Lengthened = range []bool{true, false} {
		gap.To += 0x100
		must.OK(t, s.NoteGap(t.Context(), gap))
		if got := gaps(t, s)[0]; got.Unproven() != gap.Lengthened || got.Refillable() == gap.Lengthened {
			t.Errorf("lengthened %t: %+v", gap.Lengthened, got)
		}
	}
}

// TestI9DeletionByOthersBesideCleanup: cleanup does not void the declaration, and its rows from before a crash hide no deletion.
func TestI9DeletionByOthersBesideCleanup(t *testing.T) {
	t.Parallel()
	dsn := withTables(t)
	s := newStore(t, dsn, "orders")
	claim(t, s, "first")
	testkit.Exec(t, dsn, "create table outbox as select generate_series(1, 9) n",
		"update walpost.checkpoint set tables = array['outbox'::regclass::oid || ' public.outbox']",
		`insert into walpost.cleaned (source_table, slice, events, id_sum, id_xor, counted, last_at, oldest, newest)
		 values ('public.outbox', '2001-01-01', 100, 0, 0, 100, '2001-01-01', now(), now()), ('public.outbox', now(), 1, 0, 0, 1, now(), now(), now())`)
	for i, byOthers := range []bool{false, true} {
		testkit.Exec(t, dsn, "delete from outbox where n = (select min(n) from outbox)")
		testkit.Await(t, "the server to count the deletion", func() bool {
			d, err := s.Deleted(t.Context(), nil)
			must.OK(t, err)
			counted := d.Rows+d.Cleaned == int64(i+1)
			if counted && d.ByOthers != byOthers {
				t.Errorf("deletion %d: %+v", i+1, d)
			}
			return counted
		})
	}
}
