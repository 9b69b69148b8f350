package sink

import (
	"slices"
	"testing"
)

// TestHoldsOfEachKind: many holds of one kind hide no other kind.
func TestHoldsOfEachKind(t *testing.T) {
	t.Parallel()
	k := &Kafka{holds: holdSet{lanes: map[*lane]struct{}{}}}
	for _, h := range append(slices.Repeat([]Hold{{Class: Permanent, Reason: "a"}}, MaxHolds+1), Hold{Class: Poison, Reason: "b"}) {
		k.holds.lanes[&lane{hold: &h}] = struct{}{}
	}
	if s := k.Status(); len(s.Holds) != MaxHolds || s.Holds[0].Reason != "a" || s.Holds[MaxHolds-1].Reason != "b" || s.HoldCount != MaxHolds+2 {
		t.Errorf("%d: %v", s.HoldCount, s.Holds)
	}
}
