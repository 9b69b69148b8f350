package backfill

import (
	"cmp"
	"flag"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/testkit/must"
)

var update = flag.Bool("update", false, "rewrite the golden files")

// TestDoubtsGolden records each kind of doubt as it is stored. test/upgrade checks what walpost decides from
// these texts.
func TestDoubtsGolden(t *testing.T) {
	t.Parallel()
	var got string
	refusals := sampleRefusals(t.Context())
	for _, name := range slices.Sorted(maps.Keys(refusals)) {
		got += name + ": " + stored.Explain(refusals[name]) + "\n"
	}
	doubts := sampleDoubts()
	for _, name := range slices.Sorted(maps.Keys(doubts)) {
		v := doubts[name]
		v.Summary = cmp.Or(v.Summary, stored.Summary{Events: 5, Rows: 9})
		got += name + ": " + v.Stored(0x9000) + "\n"
	}
	const file = "testdata/doubts.golden"
	if *update {
		must.OK(t, os.WriteFile(file, []byte(got), 0o644))
	}
	want, err := os.ReadFile(file)
	must.OK(t, err)
	if got != string(want) {
		t.Errorf("run this test with -update, and then the shard upgrade; got:\n%s", got)
	}
}

func TestNoStoredDoubtGivesUpNext(t *testing.T) {
	t.Parallel()
	doubts, err := os.ReadFile("testdata/doubts.golden")
	must.OK(t, err)
	for line := range strings.Lines(string(doubts)) {
		name, text, _ := strings.Cut(line, ": ")
		gap := checkpoint.Gap{ID: 7, Problem: text}
		next := gap.Remedy().Next().String()
		if next == "" || strings.Contains(next, "--give-up") {
			t.Errorf("%s: the next step is %q", name, next)
		}
		if strings.Contains(text, "--give-up") && !strings.Contains(gap.Hint(), "--give-up REASON --gap 7") {
			t.Errorf("%s: the hint lacks the alternative: %s", name, gap.Hint())
		}
	}
}

func sampleDoubts() map[string]Verdict {
	intact := Counter{Enabled: true, Valid: true}
	deleted := Counter{Enabled: true, Valid: true, Deleted: 3, Counted: true}
	jobOf := func(g checkpoint.Gap) *Job { return &Job{Plan: Plan{Gaps: []checkpoint.Gap{g}}} }
	outbox := []string{"public.outbox"}
	lostTopic := &Job{Plan: Plan{Selection: Selection{Topics: map[string]bool{"invoices": true}}}}
	doubts := map[string]Verdict{
		"truncated":               Evidence{Counter: intact, Tables: []Table{{}}}.Judge(),
		"counter_off":             Evidence{}.Judge(),
		"counter_reset":           Evidence{Counter: Counter{Enabled: true}}.Judge(),
		"counter_delayed":         Evidence{Counter: Counter{Enabled: true, Valid: true, Delayed: true}}.Judge(),
		"long_transaction":        Evidence{Counter: Counter{Enabled: true, Valid: true, BusyPID: "4711"}}.Judge(),
		"from_dump":               Evidence{Counter: Counter{Enabled: true}, FromDump: true}.Judge(),
		"deleted":                 Evidence{Counter: deleted}.Judge(),
		"deleted_before_reset":    Evidence{Counter: Counter{Enabled: true, Counted: true}}.Judge(),
		"deleted_after_published": Evidence{Counter: Counter{Enabled: true, Counted: true}, WasPublished: true}.Judge(),
		"declaration_void":        Evidence{Counter: deleted, Declared: true}.Judge(),
		"table_swapped":           {Doubt: jobOf(checkpoint.Gap{Replaced: outbox}).swappedTables()},
		"table_dropped":           {Doubt: jobOf(checkpoint.Gap{Dropped: outbox}).droppedTables()},
		"topic_without_rows":      {Doubt: lostTopic.topicsWithoutRows(Result{})},
	}
	return withFromDoubts(withReachDoubts(doubts))
}
