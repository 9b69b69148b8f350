package backfill

import (
	"github.com/walpost/walpost/checkpoint"
)

// SampleDoubts returns the release's own verdict for each kind of doubt, by name.
func SampleDoubts() map[string]Verdict {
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
