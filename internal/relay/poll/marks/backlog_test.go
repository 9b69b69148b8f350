package marks

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/walpost/walpost/internal/relay/poll/cursor"
	"github.com/walpost/walpost/internal/relay/poll/scan"
)

// TestBacklogRules reads a simulated table, while transactions commit late, rows are deleted or replaced, and queries
// are cut short. No row may overtake a waiting one of its aggregate, and a finished list may leave none of its rows behind.
func TestBacklogRules(t *testing.T) {
	t.Parallel()
	const aggregates = 4
	var dropped, finished int
	for seed := range uint64(500) {
		random := rand.New(rand.NewPCG(seed, 1))
		var waiting, uncommitted []scan.Row // a row's aggregate is its Identity modulo aggregates
		var b backlog
		for number := range int64(40) {
			row := scan.Row{Number: number, Identity: number*aggregates + random.Int64N(aggregates)}
			if row.Identity%aggregates == 0 {
				uncommitted = append(uncommitted, row)
				continue
			}
			waiting = append(waiting, row)
			b.rows = append(b.rows, entryOf(row))
		}
		listed := b.rows
		changed, cutShort := false, false
		for len(b.nextBatch(5, cutShort)) > 0 {
			switch random.IntN(25) {
			case 0:
				waiting = append(waiting, uncommitted...)
				slices.SortFunc(waiting, func(a, b scan.Row) int { return cmp.Compare(a.Number, b.Number) })
				uncommitted = nil
				changed = true
			case 1: // the table is truncated, and new rows reuse the numbers
				waiting = nil
				for _, entry := range listed {
					waiting = append(waiting, scan.Row{Number: entry.Number, Identity: entry.Digest + 1000*aggregates})
				}
				changed = true
			case 2, 3:
				waiting = slices.DeleteFunc(waiting, func(scan.Row) bool { return random.IntN(4) == 0 })
			}
			page := slices.DeleteFunc(slices.Clone(waiting), func(row scan.Row) bool {
				return row.Number < b.batch[0].Number || row.Number > b.batch[len(b.batch)-1].Number
			})
			cutShort = len(page) > 1 && random.IntN(3) == 0
			if cutShort {
				page = page[:1]
			}
			if !b.admit(page) {
				break
			}
			for _, row := range page {
				oldest := slices.IndexFunc(waiting, func(w scan.Row) bool { return w.Identity%aggregates == row.Identity%aggregates })
				if waiting[oldest].Number != row.Number {
					t.Fatalf("seed %d: row %d overtakes row %d", seed, row.Number, waiting[oldest].Number)
				}
				waiting = slices.Delete(waiting, oldest, oldest+1)
			}
		}
		switch {
		case len(b.rows) > 0 || b.incomplete && !changed:
			t.Fatalf("seed %d: the list ended as %+v; the table changed: %t", seed, b, changed)
		case b.incomplete:
			dropped++
		case slices.ContainsFunc(waiting, func(row scan.Row) bool { return slices.Contains(listed, entryOf(row)) }):
			t.Fatalf("seed %d: a listed row was skipped", seed)
		default:
			finished++
		}
	}
	if dropped == 0 || finished == 0 {
		t.Errorf("%d lists were dropped and %d finished, want some of each", dropped, finished)
	}
}

func TestBacklogAdmitsRepeatedNumbers(t *testing.T) {
	t.Parallel()
	rows := []scan.Row{{Number: 1, Identity: 10}, {Number: 1, Identity: 20}}
	b := backlog{rows: []cursor.Entry{entryOf(rows[1]), entryOf(rows[0])}}
	b.nextBatch(2, false)
	if !b.admit(rows) {
		t.Error("listed rows of two partitions are refused")
	}
}
