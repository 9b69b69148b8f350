package checkpoint_test

import (
	"testing"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestKeepAfterRestore: an event that is quarantined in a restored database does not hide that earlier entries are gone.
func TestKeepAfterRestore(t *testing.T) {
	t.Parallel()
	q := newQuarantine(t, waits("a1", "refused"))
	wentBack := func() bool {
		c, err := q.Load(t.Context())
		must.OK(q, err)
		return c.WentBack
	}
	keepOnNewConnection := func(id string) {
		q.Close(t.Context())
		must.OK(q, q.Keep(t.Context(), []checkpoint.Quarantined{waits(id, "refused")}))
	}
	keepOnNewConnection("b2")
	q.same("went back after a reconnect", false, wentBack())
	testkit.Exec(t, q.dsn, `update walpost.quarantine set state = 'published'`, `delete from walpost.quarantine`)
	keepOnNewConnection("c3")
	q.same("went back after a restore", true, wentBack())
	claim(t, q.Store, "first")
	q.same("went back after the next claim", false, wentBack())
}

// TestSlotLostAgainDuringRefill: the gap closes only if it ends within the rows that were read.
func TestSlotLostAgainDuringRefill(t *testing.T) {
	t.Parallel()
	dsn := withTables(t)
	s := newStore(t, dsn, "orders")
	claim(t, s, "first")
	endAt := func(to pglogrepl.LSN) {
		must.OK(t, s.NoteGap(t.Context(), checkpoint.Gap{From: 0x10, To: to, Reason: checkpoint.SlotMissing}))
	}
	endAt(0x20)
	testkit.Exec(t, dsn, `update walpost.gap set requested_at = now()`)
	read := gaps(t, s)
	read[0].To = 0x30
	for _, c := range []struct {
		to   pglogrepl.LSN
		open int
	}{{0, 1}, {0x38, 1}, {0x30, 0}} {
		endAt(c.to)
		must.OK(t, s.Refilled(t.Context(), read, filledResult))
		if got := len(gaps(t, s)); got != c.open {
			t.Errorf("end %v: %d open gaps, want %d", c.to, got, c.open)
		}
	}
}
