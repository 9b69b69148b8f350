package sim

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// has says that a step of one of these kinds is in the plan.
func (p *plan) has(kinds ...string) bool {
	return slices.ContainsFunc(p.Steps, func(s step) bool { return slices.Contains(kinds, s.Kind) })
}

// story is a plan while it is drawn.
type story struct {
	*plan
	r *rand.Rand
}

func (s story) within(most time.Duration) time.Duration {
	return time.Duration(s.r.Int64N(int64(most) + 1))
}

func (s story) oneOf(kinds ...string) string { return kinds[s.r.IntN(len(kinds))] }

func (s story) add(kind string, at, lasts time.Duration) {
	s.Steps = append(s.Steps, step{At: at, For: lasts, Kind: kind, N: s.r.IntN(12), Flag: s.r.IntN(2) == 0})
}

// drawIncidents makes a plan in which the slot, the database or Kafka loses something, and operators act.
func drawIncidents(seed uint64) *plan {
	s := story{draw(seed), rand.New(rand.NewPCG(seed, 0x696e63))}
	s.NoTables, s.NoFence, s.NoTail = false, false, false
	s.Quarantine, s.Incidents, s.LargeTable = true, true, s.r.IntN(8) == 0
	s.Continue = seed%4 == 0
	s.Steps = slices.DeleteFunc(s.Steps, func(step) bool { return s.r.IntN(4) > 0 })
	if s.r.IntN(8) == 0 {
		s.Snapshot = time.Second + s.within(8*time.Second)
		s.add(s.oneOf("kill", "pg-crash", "second", "freeze"), s.Snapshot+s.within(time.Second), s.within(15*time.Second))
	}
	span := s.Transactions[len(s.Transactions)-1].At
	for n := range 1 + s.r.IntN(5)/2 {
		at := s.Snapshot + 2*time.Second + s.within(span)
		if s.r.IntN(3) == 0 {
			s.refusal(at, n)
		} else {
			s.incident(at)
		}
	}
	if kind := s.oneOf("delete-rows", "cleanup", "", ""); kind != "" {
		for range 1 + s.r.IntN(3) {
			s.add(kind, s.within(span+10*time.Second), 0)
		}
	}
	slices.SortStableFunc(s.Transactions, func(a, b transaction) int { return cmp.Compare(a.At, b.At) })
	slices.SortStableFunc(s.Steps, func(a, b step) int { return cmp.Compare(a.At, b.At) })
	return s.plan
}

// incident adds one, with what an operator does about it, and faults that meet the recovery.
func (s story) incident(at time.Duration) {
	lasts := s.within(8 * time.Second)
	s.add(s.oneOf("slot-drop", "slot-drop", "slot-drop", "slot-advance", "slot-advance", "restore", "restore", "restore", "topic-lost", "topic-lost", "kafka-moved", "upgrade"), at, lasts)
	if kind := s.oneOf("recover", "recover", "give-up", "", ""); kind != "" {
		s.add(kind, at+lasts+s.within(15*time.Second), 0)
	}
	switch s.r.IntN(4) {
	case 0:
		s.add(s.oneOf("kill", "stop", "pg-crash", "pg-cut", "second", "pg-hold"), at+s.within(lasts+3*time.Second), s.within(12*time.Second))
	case 1:
		s.add("freeze", at-s.within(2*time.Second), lasts+s.within(15*time.Second))
	case 2:
		s.Steps = append(s.Steps, step{At: at, Kind: "gap-trap", N: s.r.IntN(len(gapTraps))})
	}
}

// refusal adds an event that is refused, later ones of its key, and a decision on it. Most often the database
// goes back to before the decision, or the event comes from a backfill.
func (s story) refusal(at time.Duration, n int) {
	topic, key := s.oneOf(s.Topics...), fmt.Sprintf("k%d", s.r.IntN(6))
	for i := range 4 {
		e := row{ID: fmt.Sprintf("r%d-%d", n, i), Topic: topic, Aggregate: key, Payload: 1}
		if i == 0 {
			e.Payload = 400
		}
		s.Transactions = append(s.Transactions, transaction{At: at + time.Duration(i*i)*700*time.Millisecond, Events: []row{e}})
	}
	s.add("refuse", at-time.Second, 6*time.Second+s.within(14*time.Second))
	decided := at + 2*time.Second + s.within(3*time.Second)
	switch s.r.IntN(6) {
	case 0, 1, 2:
		backup := at - time.Second + s.within(decided-at+time.Second)
		s.add("restore", backup, decided-backup-time.Second+s.within(6*time.Second))
		if last := &s.Steps[len(s.Steps)-1]; s.r.IntN(3) == 0 { // it has the row, and not its entry in quarantine
			last.At, last.For = at+latency/2, s.within(decided-at)
			last.N = []int{diskSnapshot, advancedSlot}[s.r.IntN(2)]
		}
	case 3:
		s.add("slot-drop", at-time.Second, s.within(time.Second))
		decided = at // during the backfill
	case 4:
		s.incident(decided + s.within(3*time.Second))
	}
	s.add(s.oneOf("discard", "replace"), decided, 0)
}
