package sim

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"
)

// drawPolling makes a plan for a relay that polls. The seeds take turns: the faults of draw, those of drawRefusals,
// and losses in Kafka with operators' decisions.
func drawPolling(seed uint64) *plan {
	var p *plan
	switch seed % 3 {
	case 0:
		p = draw(seed)
	case 1:
		p = drawRefusals(seed)
	default:
		p = drawKafkaLosses(seed)
	}
	p.Polls, p.NoTables = true, false // the cursor is in walpost's tables
	return p
}

// drawKafkaLosses is drawIncidents without what concerns a slot, a backfill or a restore.
func drawKafkaLosses(seed uint64) *plan {
	p := drawIncidents(seed)
	s := story{p, rand.New(rand.NewPCG(seed, 0x706f6c))}
	s.Snapshot = 0
	s.Steps = slices.DeleteFunc(s.Steps, func(st step) bool {
		return slices.Contains([]string{"slot-drop", "slot-advance", "upgrade", "restore", "delete-rows", "cleanup", "recover"}, st.Kind)
	})
	if !s.has("topic-lost", "kafka-moved") {
		span := s.Transactions[len(s.Transactions)-1].At
		s.add(s.oneOf("topic-lost", "topic-lost", "kafka-moved"), 2*time.Second+s.within(span), s.within(8*time.Second))
	}
	slices.SortStableFunc(s.Steps, func(a, b step) int { return cmp.Compare(a.At, b.At) })
	return p
}
