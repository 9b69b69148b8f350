package sim

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// TestI2NewestEventLast plays the ways in which an old event follows newer ones. The newer ones may repeat, but every key
// must end with its newest event.
func TestI2NewestEventLast(t *testing.T) {
	t.Parallel()
	const s, ms = time.Second, time.Millisecond
	const produce = 6 // as step.N: delay only Produce requests
	late := func(steps ...step) []step {
		return append(steps, step{At: 8 * s, For: 3 * s, Kind: "slot-advance", N: 2}, step{At: 30 * s, Kind: "recover"})
	}
	for name, p := range map[string]*plan{
		"a late backfill is killed":          script(late(step{At: 31*s + 700*ms, Kind: "kill"})),
		"a late backfill is stopped":         script(late(step{At: 31*s + 700*ms, Kind: "stop"})),
		"a late backfill loses the database": script(late(step{At: 31*s + 700*ms, For: s, Kind: "pg-restart"})),
		"a repeated event is refused, and another backfill follows": sameKey(script(late(
			step{At: 29 * s, For: 20 * s, Kind: "refuse"},
			step{At: 36 * s, For: s, Kind: "slot-drop", N: 2},
		), 23*s+900*ms)),
		"deleted rows follow a backfill into quarantine": sameKey(script([]step{
			{At: 5 * s, For: 30 * s, Kind: "refuse"},
			{At: 9 * s, For: 17 * s, Kind: "outage"},
			{At: 10 * s, For: s, Kind: "slot-drop", N: 2},
			{At: 14 * s, Kind: "delete-rows", Flag: true},
		}, 6*s)),
		"a stop just after the deleted rows that a backfill has passed": oneByOne(script([]step{
			{At: 5 * s, For: 12 * s, Kind: "outage"},
			{At: 6 * s, For: s, Kind: "slot-drop", N: 2},
			{At: 10 * s, Kind: "delete-rows", Flag: true},
			{At: 22*s + 750*ms, Kind: "stop"},
		}), 0),
		"a stop just after the deleted rows that a snapshot has passed": changed(oneByOne(script([]step{
			{At: 10 * s, Kind: "delete-early", Flag: true},
			{At: 22*s + 130*ms, Kind: "stop"},
		}), 24), func(p *plan) { p.SlotAt, p.Snapshot = 7*s, 17*s }),
		"deleted rows wait for their topic": script([]step{
			{At: 6 * s, Kind: "topic-lost"},
			{At: 18 * s, Kind: "delete-rows", Flag: true},
			{At: 22 * s, For: 3 * s, Kind: "outage"},
			{At: 23 * s, Kind: "recover"},
		}),
		"the slot is advanced while events wait behind a late write": changed(script([]step{
			{At: 5900 * ms, For: 200 * ms, Kind: "delay", N: produce, Delay: 13 * s},
			{At: 6200 * ms, Kind: "topic-lost"},
			{At: 6300 * ms, Kind: "kill"},
			{At: 22 * s, For: 3 * s, Kind: "slot-advance", N: 5},
		}), func(p *plan) { p.Transactions = append(p.Transactions[:24], p.Transactions[66], p.Transactions[76]) }),
		"a second loss interrupts a backfill":    drawIncidents(333686476),
		"a kill in the backfill of a lost topic": drawIncidents(333694428),
		"a restore follows a refused repeat":     drawIncidents(700236),
		"an entry outlives its row in a restore": drawIncidents(94013926),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var w *world
			synctest.Test(t, func(*testing.T) { w = run(p) })
			if *flagLog {
				t.Log(w.history(failure{}))
			}
			if i := slices.IndexFunc(w.failures, func(f failure) bool { return f.rule != "order" && f.rule != "duplicate" }); i >= 0 {
				t.Errorf("%v\n%s", w.failures[i], w.history(w.failures[i]))
			}
		})
	}
}

// oneByOne limits a script to the events from the given one up to the 54th, and lets the relay send one every 100 ms.
func oneByOne(p *plan, first int) *plan {
	p.Transactions = p.Transactions[first:54]
	p.LimitBytes = 1
	p.Steps = append(p.Steps, step{At: 16 * time.Second, For: 20 * time.Second, Kind: "slow", N: 1, Delay: 100 * time.Millisecond})
	return p
}

// sameKey gives a script's large events the key of the others.
func sameKey(p *plan) *plan {
	for _, tx := range p.Transactions {
		tx.Events[0].Aggregate = "k"
	}
	return p
}
