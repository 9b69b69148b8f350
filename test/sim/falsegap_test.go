package sim

import (
	"testing"
	"time"
)

// endingWith keeps the first n events of a script, and adds one for a new topic at the given time.
func endingWith(p *plan, n int, at time.Duration) *plan {
	p.Transactions = append(p.Transactions[:n], transaction{At: at, Events: []row{{ID: "last", Topic: "new", Aggregate: "k", Payload: 1}}})
	return p
}

// TestI9NoFalseGap plays schedules that leave the slot or the cursor ahead of the checkpoint, although only relays have moved it.
func TestI9NoFalseGap(t *testing.T) {
	t.Parallel()
	const s, ms = time.Second, time.Millisecond
	for name, p := range map[string]*plan{
		"a save between a crash and the next stream": endingWith(script([]step{
			{At: 2790 * ms, Kind: "pg-save"},
			{At: 2802 * ms, For: 1200 * ms, Kind: "pg-crash"},
			{At: 3500 * ms, For: 2 * s, Kind: "pg-hold"},
			{At: 5501 * ms, Kind: "kill"},
		}), 10, 2800*ms),
		"a stopping relay opens a window after a leap": changed(endingWith(script([]step{
			{At: 560 * ms, For: s, Kind: "kafka-hold"},
			{At: 570 * ms, Kind: "stop"},
			{At: 2290 * ms, For: s, Kind: "kafka-hold"},
			{At: 2300 * ms, Kind: "stop"},
		}), 3, 2300*ms), func(p *plan) { p.Polls = true }),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if w := bubble(t, p); len(w.failures) > 0 {
				t.Errorf("%v\n%s", w.failures[0], w.history(w.failures[0]))
			}
		})
	}
}
