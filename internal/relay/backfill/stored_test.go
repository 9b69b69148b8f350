package backfill

import (
	"errors"
	"strings"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/gaphint"
)

func TestDoubtsHaveTheirCodeAndNeverGiveUpNext(t *testing.T) {
	t.Parallel()
	results := map[string]checkpoint.Backfill{}
	for name, why := range sampleRefusals(t.Context()) {
		if undecided, ok := errors.AsType[*UndecidedError](why); ok {
			why = undecided.Doubt
		}
		if errors.Is(why, ErrNeedsFrom) == (name == "dropped_before_backfill") {
			t.Errorf("%s: wrong about whether it needs --from", name)
		}
		results[name] = checkpoint.Backfill{Outcome: checkpoint.Failed, Error: stored.FailureOf("", why)}
	}
	for name, v := range sampleDoubts() {
		results[name] = v.Stored(0x9000)
	}
	for name, want := range map[string]checkpoint.BackfillOutcome{
		"counter_off": checkpoint.Unproven, "counter_reset": checkpoint.Unproven, "long_transaction": checkpoint.AwaitsTransaction,
		"truncated": checkpoint.Doubtful, "deleted": checkpoint.Doubtful, "declaration_void": checkpoint.DeclarationVoid,
	} {
		if got := results[name].Outcome; got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
	for name, result := range results {
		remedy := gaphint.Remedy(checkpoint.Gap{ID: 7, To: 0x9000, Backfill: result})
		if next := remedy.Next().String(); next == "" || strings.Contains(next, "--give-up") {
			t.Errorf("%s: the next step is %q", name, next)
		}
		if strings.Contains(result.Error.String(), "--give-up") && !strings.Contains(remedy.String(), "--give-up REASON --gap 7") {
			t.Errorf("%s: the hint lacks the alternative: %s", name, remedy)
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
