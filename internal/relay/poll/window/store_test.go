package window

import (
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/walpost/walpost/internal/relay/poll/cursor"
	"github.com/walpost/walpost/internal/relay/poll/position"
)

// TestSettleKeepsUnconfirmedRows confirms random positions. The cursor must keep exactly the later rows, where they were.
func TestSettleKeepsUnconfirmedRows(t *testing.T) {
	t.Parallel()
	edge := func(i int) cursor.Edge { return cursor.Edge{Snapshot: cursor.Snapshot(strconv.Itoa(i))} }
	type event struct {
		window           int
		number, position int64
	}
	const windows = 6
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 1))
		row := cursor.Row{Position: 1, Done: edge(0)}
		var events []event
		next := row.Position
		for i := range windows {
			first := random.Int64N(50) // late commits make the numbers of windows overlap
			row.Windows = append(row.Windows, cursor.Window{End: edge(i + 1), Start: position.Map{Key: first, Position: next}})
			for offset := range 1 + random.Int64N(5) {
				events = append(events, event{i, first + offset, next})
				next++
			}
			next += random.Int64N(2) * position.Gap
		}
		var confirmed int64
		for range 5 {
			latest := events[random.IntN(len(events))].position + 1
			confirmed = max(confirmed, latest)
			closed := windows - settle(&row, latest)
			if row.Position != confirmed || row.Done != edge(closed) {
				t.Fatalf("seed %d: the cursor is %+v after %d", seed, row, confirmed)
			}
			for _, e := range events {
				i := e.window - closed
				kept := i >= 0 && row.Windows[i].Start.Covers(e.number)
				if kept != (e.position >= confirmed) || kept && row.Windows[i].Start.At(e.number) != e.position {
					t.Fatalf("seed %d: the cursor %+v is wrong for %+v", seed, row, e)
				}
			}
		}
	}
}
