package position

import (
	"math"
	"math/rand/v2"
	"testing"
)

// TestStoredFormat pins values that earlier releases have written to cursors and quarantine entries.
func TestStoredFormat(t *testing.T) {
	t.Parallel()
	if got := (Map{Key: 100, Position: 7 + Gap}).At(103); got != 4294967306 {
		t.Errorf("got position %d", got)
	}
}

func TestPositionsSurviveAnyRestart(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 1))
	for range 10_000 {
		m := Map{Key: random.Int64() - 1<<62, Position: random.Int64N(1 << 62)}
		early := m.Key + random.Int64N(maxWidth/2)
		late := early + 1 + random.Int64N(1<<random.IntN(39))
		if m.At(m.Key) != m.Position || m.At(early) >= m.At(late) {
			t.Fatalf("%+v does not order %d and %d", m, early, late)
		}
		resumed := m.From(m.At(early) + 1)
		if resumed.Covers(early) || !resumed.Covers(late) || resumed.At(late) != m.At(late) {
			t.Fatalf("%+v became %+v after key %d, which is wrong for key %d", m, resumed, early, late)
		}
	}
}

func TestPositionsDoNotOverflow(t *testing.T) {
	t.Parallel()
	m := Map{Key: -5, Position: math.MaxInt64 - maxWidth}
	last := m.Key + maxWidth - 1
	if m.Exhausted() || !m.Covers(last) || m.At(last) != math.MaxInt64-1 {
		t.Error("the last usable position is refused")
	}
	if m.Covers(last+1) || m.Covers(math.MaxInt64) || m.Covers(math.MinInt64) || !m.From(m.Position+1).Exhausted() {
		t.Error("a position that overflows is accepted")
	}
}
