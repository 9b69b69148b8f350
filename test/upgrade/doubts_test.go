package upgrade

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/test/upgrade/readback"
)

// doubtDecisions are what walpost concludes from the stored problem of a gap.
type doubtDecisions struct {
	Backfilled, Confirmable, AwaitsTransaction, VoidsDeclaration, NeedsReplay, NeedsFrom bool
}

// storedDoubts lists the gaps of testdata/doubts by their detail.
var storedDoubts = map[string]doubtDecisions{
	"counter_off":             {Backfilled: true, Confirmable: true},
	"counter_reset":           {Backfilled: true, Confirmable: true},
	"counter_delayed":         {Backfilled: true, Confirmable: true},
	"from_dump":               {Backfilled: true, Confirmable: true},
	"long_transaction":        {Backfilled: true, Confirmable: true, AwaitsTransaction: true},
	"truncated":               {Backfilled: true},
	"deleted":                 {Backfilled: true},
	"deleted_before_reset":    {Backfilled: true},
	"deleted_after_published": {Backfilled: true},
	"declaration_void":        {Backfilled: true, VoidsDeclaration: true},
	"table_swapped":           {Backfilled: true},
	"table_dropped":           {Backfilled: true},
	"topic_without_rows":      {Backfilled: true, NeedsReplay: true},
	"rows_unknown":            {NeedsFrom: true},
}

// TestStoredDoubts checks that each doubt of an earlier release leads to the same decisions.
func TestStoredDoubts(t *testing.T) {
	t.Parallel()
	conn := testkit.Connect(t, release{commit: "2f246b02"}.restoreFixture(t, "doubts"))
	gaps, err := checkpoint.OpenGaps(t.Context(), conn, readback.Slot)
	must.OK(t, err)

	got := map[string]doubtDecisions{}
	for _, gap := range gaps {
		problem := stored.GapProblem(gap.Problem)
		unproven, _, _ := problem.Unproven()
		closed, err := checkpoint.ConfirmGap(t.Context(), conn, gap, "nobody deletes rows")
		must.OK(t, err)
		got[gap.Detail] = doubtDecisions{
			Backfilled:        problem.Published(),
			Confirmable:       closed,
			AwaitsTransaction: unproven.AwaitsTransaction(),
			VoidsDeclaration:  strings.Contains(gap.Problem, stored.VoidDeclaration),
			NeedsReplay:       gap.NeedsReplay(),
			NeedsFrom:         problem.NeedsFrom(),
		}
	}
	if diff := cmp.Diff(storedDoubts, got); diff != "" {
		t.Errorf("decisions (-want +got):\n%s", diff)
	}
}
