package upgrade

import (
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/gaphint"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/test/upgrade/readback"
)

// doubtDecisions are the facts that the migration takes from the stored problem of a gap.
type doubtDecisions struct{ Backfilled, VoidsDeclaration, NeedsReplay, NeedsFrom bool }

// storedDoubts lists the gaps that the dumps have, by their description.
var storedDoubts = map[string]doubtDecisions{
	"counter_off":             {Backfilled: true},
	"counter_reset":           {Backfilled: true},
	"counter_reset_from_time": {Backfilled: true},
	"counter_delayed":         {Backfilled: true},
	"from_dump":               {Backfilled: true},
	"long_transaction":        {Backfilled: true},
	"truncated":               {Backfilled: true},
	"deleted":                 {Backfilled: true},
	"deleted_from_time":       {Backfilled: true},
	"deleted_before_reset":    {Backfilled: true},
	"deleted_after_published": {Backfilled: true},
	"declaration_void":        {Backfilled: true, VoidsDeclaration: true},
	"table_swapped":           {Backfilled: true},
	"swapped_while_streaming": {Backfilled: true},
	"table_dropped":           {Backfilled: true},
	"dropped_before_dump":     {Backfilled: true},
	"dropped_published":       {Backfilled: true},
	"dropped_unpublished":     {Backfilled: true},
	"rows_emptied":            {Backfilled: true},
	"table_refused":           {Backfilled: true},
	"history_lost":            {Backfilled: true},
	"table_younger":           {Backfilled: true},
	"table_namesake":          {Backfilled: true},
	"partition_detached":      {Backfilled: true},
	"partition_dropped":       {Backfilled: true},
	"partition_truncated":     {Backfilled: true},
	"partition_unknown":       {Backfilled: true},
	"partition_published":     {Backfilled: true},
	"unconfigured":            {Backfilled: true},
	"unconfigured_moved":      {Backfilled: true},
	"unconfigured_unchecked":  {Backfilled: true},
	"unconfigured_asked":      {Backfilled: true},
	"topic_without_rows":      {Backfilled: true, NeedsReplay: true},
	"rows_unknown":            {NeedsFrom: true},
	"last_rows_unknown":       {NeedsFrom: true},
	"search_incomplete":       {NeedsFrom: true},
	"dropped_before_backfill": {},
}

// TestStoredDoubts checks that each doubt leads to the same decisions, whichever version has stored it. No gap closes,
// can be confirmed, or is backfilled without an operator.
func TestStoredDoubts(t *testing.T) {
	t.Parallel()
	for writer, restore := range map[string]func(*testing.T) string{
		"format 2": func(t *testing.T) string { return restoreDump(t, "2f246b02.doubts.sql") },
		"format 3": restoreDoubtsOfFormat3,
		"format 4": func(t *testing.T) string { return restoreDump(t, kindsDump) },
	} {
		t.Run(writer, func(t *testing.T) {
			conn := testkit.Connect(t, restore(t))
			testkit.ExecOn(t, conn, checkpoint.Upgrade()[0])
			gaps, err := checkpoint.OpenGaps(t.Context(), conn, readback.Slot)
			must.OK(t, err)
			got := map[string]doubtDecisions{}
			for _, g := range gaps {
				b := g.Backfill
				got[g.Detail] = doubtDecisions{b.Published, b.Outcome == checkpoint.DeclarationVoid, g.NeedsReplay(), b.Outcome == checkpoint.NeedsFrom}
				if g.Unproven() || g.Refillable() || g.Requested || b.Error.Cause() == "" || gaphint.Remedy(g).Next().String() != `"walpost recover" repeats the backfill` {
					t.Errorf("%s: %+v, with the hint %q", g.Detail, b, gaphint.Remedy(g))
				}
				if text := gaphint.Describe(g); strings.Contains(text, "recover --give-up") || strings.Contains(text, "--confirm") {
					t.Errorf("%s has a command for other gaps, or one that would fail: %s", g.Detail, text)
				}
			}
			if diff := cmp.Diff(storedDoubts, got); diff != "" {
				t.Errorf("decisions (-want +got):\n%s", diff)
			}
		})
	}
}

// restoreDoubtsOfFormat3 returns the DSN of a database whose gaps have the texts of that format.
func restoreDoubtsOfFormat3(t *testing.T) string {
	t.Helper()
	dsn := restoreDump(t, "2f246b02.doubts.sql")
	doubts, err := os.ReadFile("testdata/f5bddfb1.doubts.txt")
	must.OK(t, err)
	conn := testkit.Connect(t, dsn)
	for line := range strings.SplitSeq(strings.TrimSpace(string(doubts)), "\n") {
		name, text, _ := strings.Cut(line, ": ")
		testkit.ExecOn(t, conn, "update walpost.gap set problem = $2 where detail = $1", name, text)
	}
	return dsn
}
