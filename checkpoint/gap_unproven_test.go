package checkpoint_test

import (
	"testing"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg/stored"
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
	backfill := func(problem string) checkpoint.Gap {
		_, err := checkpoint.RequestRefill(t.Context(), conn, "orders", gaps(t, s), checkpoint.Wanted{})
		must.OK(t, err)
		must.OK(t, s.RefillFailed(t.Context(), gaps(t, s), problem))
		return gaps(t, s)[0]
	}
	confirm := func(when string, g checkpoint.Gap, want bool) {
		t.Helper()
		if closed, err := checkpoint.ConfirmGap(t.Context(), conn, g, "test"); err != nil || closed != want || (len(gaps(t, s)) == 0) != want {
			t.Fatalf("%s: closed %t, %v", when, closed, err)
		}
	}
	summary := stored.BackfillSummary(5, 5)
	unproven := stored.Unproven{Summary: summary, UpTo: 0x300, Because: "of a crash"}.Problem("confirm it")

	confirm("before the backfill", endAt(0x200), false)
	confirm("after a deletion", backfill(summary+"; 1 rows were deleted; give it up"), false)
	read := backfill(unproven)
	for _, to := range []pglogrepl.LSN{0, 0x400} {
		grown := endAt(to)
		if grown.Problem != "" {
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
	must.OK(t, s.RefillFailed(t.Context(), gaps(t, s), stored.Unproven{Summary: stored.BackfillSummary(1, 1), UpTo: 0x200}.Problem("")))
	for _, gap.Lengthened = range []bool{true, false} {
		gap.To += 0x100
		must.OK(t, s.NoteGap(t.Context(), gap))
		if got := gaps(t, s)[0]; got.Unproven() != gap.Lengthened || got.Refillable() == gap.Lengthened {
			t.Errorf("lengthened %t: %+v", gap.Lengthened, got)
		}
	}
}
