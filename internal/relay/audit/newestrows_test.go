package audit

import (
	"maps"
	"slices"
	"testing"

	"github.com/walpost/walpost/decoder"
)

// TestPumpDoesNotWaitForTheColumnLookup checks that the mutex of each event is free while the server is queried.
func TestPumpDoesNotWaitForTheColumnLookup(t *testing.T) {
	t.Parallel()
	var rows NewestRows
	saw := func(seq string) {
		rows.Saw(&decoder.Change{
			Relation: &decoder.Relation{Columns: []decoder.Column{{Name: "seq"}}}, New: []decoder.Value{{Kind: decoder.Text, Data: []byte(seq)}},
		}, 0)
	}
	saw("7")
	got := rows.numbered([]string{"public.outbox"}, func(string) string {
		if !rows.mu.TryLock() {
			t.Fatal("the mutex is held during the lookup")
		}
		rows.mu.Unlock()
		saw("8")
		return "seq"
	})
	if len(got) != 1 || slices.Collect(maps.Values(got))[0].Number != 7 {
		t.Errorf("got %v, want the row from before the lookup", got)
	}
}
