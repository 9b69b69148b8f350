package upgrade

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/test/upgrade/readback"
)

// doubtDecisions are what walpost concludes from the stored problem of a gap.
type doubtDecisions struct {
	Backfilled, Confirmable, AwaitsTransaction, VoidsDeclaration, NeedsReplay, NeedsFrom bool
	LacksGapFlag                                                                         bool // the hint is missing, or has no command that names the gap
}

// storedDoubts lists the gaps that the tests store, by their detail.
var storedDoubts = map[string]doubtDecisions{
	"counter_off":             {Backfilled: true, Confirmable: true},
	"counter_reset":           {Backfilled: true, Confirmable: true},
	"counter_reset_from_time": {Backfilled: true, Confirmable: true},
	"counter_delayed":         {Backfilled: true, Confirmable: true},
	"from_dump":               {Backfilled: true, Confirmable: true},
	"long_transaction":        {Backfilled: true, Confirmable: true, AwaitsTransaction: true},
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
	"table_refused":           {Backfilled: true, LacksGapFlag: true}, // its only command is a plain recover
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

// TestStoredDoubts checks that each doubt leads to the same decisions, whichever version has stored it, and whatever
// stands between its tokens.
func TestStoredDoubts(t *testing.T) {
	t.Parallel()
	for writer, store := range map[string]func(*testing.T) string{
		"format 2": func(t *testing.T) string { return restoreDump(t, "2f246b02.doubts.sql") },
		"format 3": func(t *testing.T) string { return storeDoubts(t, "testdata/f5bddfb1.doubts.txt") },
		"current":  storeCurrentDoubts,
	} {
		t.Run(writer, func(t *testing.T) { wantDecisions(t, decideDoubts(t, store(t))) })
		t.Run(writer+" with nonsense", func(t *testing.T) {
			dsn := store(t)
			conn := testkit.Connect(t, dsn)
			gaps, err := checkpoint.OpenGaps(t.Context(), conn, readback.Slot)
			must.OK(t, err)
			for _, gap := range gaps {
				_, err := conn.Exec(t.Context(), "update walpost.gap set problem = $1 where id = $2", garble(t, gap.Problem), gap.ID)
				must.OK(t, err)
			}
			wantDecisions(t, decideDoubts(t, dsn))
		})
	}
}

func wantDecisions(t *testing.T, got map[string]doubtDecisions) {
	t.Helper()
	if diff := cmp.Diff(storedDoubts, got); diff != "" {
		t.Errorf("decisions (-want +got):\n%s", diff)
	}
}

// storeCurrentDoubts returns the DSN of a database with a gap for each of this version's doubts. TestDoubtsGolden
// keeps their texts up to date.
func storeCurrentDoubts(t *testing.T) string {
	t.Helper()
	return storeDoubts(t, "../../internal/relay/backfill/testdata/doubts.golden", "../../internal/relay/snapshot/testdata/doubts.golden")
}

// storeDoubts returns the DSN of a database with a gap for each line of the files.
func storeDoubts(t *testing.T, files ...string) string {
	t.Helper()
	const gapEnd = 0x9000
	var doubts []byte
	for _, file := range files {
		golden, err := os.ReadFile(file)
		must.OK(t, err)
		doubts = append(doubts, golden...)
	}
	ctx, dsn := t.Context(), testkit.Postgres(t, 0).NewDB(t)
	testkit.Exec(t, dsn, append([]string{"create schema walpost"}, checkpoint.Statements()...)...)
	conn := testkit.Connect(t, dsn)
	store := checkpoint.NewStore(conn.Config(), readback.Slot, "walpost/doubts")
	defer store.Close(ctx)
	_, err := store.Claim(ctx, checkpoint.Checkpoint{SystemID: "7000000000000000001", Timeline: 1, LSN: gapEnd}, "instance-1")
	must.OK(t, err)
	for i, line := range strings.Split(strings.TrimSpace(string(doubts)), "\n") {
		name, text, _ := strings.Cut(line, ": ")
		must.OK(t, store.NoteGap(ctx, checkpoint.Gap{From: pglogrepl.LSN(0x100 + i), To: gapEnd, Reason: checkpoint.SlotLost, Detail: name, PublishedBefore: "300"}))
		gaps, err := store.Gaps(ctx)
		must.OK(t, err)
		_, err = checkpoint.RequestRefill(ctx, conn, readback.Slot, gaps[i:], checkpoint.Wanted{})
		must.OK(t, err)
		must.OK(t, store.RefillFailed(ctx, gaps[i:], text))
	}
	return dsn
}

// decideDoubts returns this version's decisions on the open gaps.
func decideDoubts(t *testing.T, dsn string) map[string]doubtDecisions {
	t.Helper()
	conn := testkit.Connect(t, dsn)
	gaps, err := checkpoint.OpenGaps(t.Context(), conn, readback.Slot)
	must.OK(t, err)
	conditions := "select " + stored.BackfilledSQL("$1::text") + ", " + stored.VoidsDeclarationSQL("$1")
	got := map[string]doubtDecisions{}
	for _, gap := range gaps {
		p := stored.ParseGapProblem(gap.Problem)
		d := doubtDecisions{
			AwaitsTransaction: p.AwaitsTransaction, NeedsReplay: gap.NeedsReplay(), NeedsFrom: p.NeedsFrom,
			LacksGapFlag: !strings.Contains(gap.Hint(), fmt.Sprintf(" --gap %d", gap.ID)),
		}
		must.OK(t, conn.QueryRow(t.Context(), conditions, gap.Problem).Scan(&d.Backfilled, &d.VoidsDeclaration))
		if p.Backfilled != d.Backfilled {
			t.Errorf("Go and SQL disagree on %q", gap.Problem)
		}
		d.Confirmable, err = checkpoint.ConfirmGap(t.Context(), conn, gap, "nobody deletes rows")
		must.OK(t, err)
		got[gap.Detail] = d
	}
	return got
}
