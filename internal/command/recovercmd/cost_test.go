package recovercmd

import (
	"testing"
)

// TestCost: each letter is an event of that key, in upper case if Kafka has it.
func TestCost(t *testing.T) {
	t.Parallel()
	for events, want := range map[string]Cost{
		"AAB":    {},
		"AAaabb": {Events: 4},
		"AaaABb": {Events: 4, Again: 1, BehindNewer: 2},
		"aAaAaB": {Events: 5, Again: 2, BehindNewer: 2},
	} {
		var list []candidate
		inKafka := make(map[[16]byte]bool)
		for i, letter := range events {
			list = append(list, candidate{[16]byte{byte(i)}, uint64(letter | ' ')})
			inKafka[list[i].digest] = letter < 'a'
		}
		var cost Cost
		for range 2 { // a second backfill finds what the first has sent
			if cost.add(list, inKafka); cost != want {
				t.Errorf("%s: %+v, want %+v", events, cost, want)
			}
		}
	}
}
