package backfill

import (
	"slices"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/slot"
)

// Plan is one backfill: the gaps that it fills together, and the rows that it publishes for them.
type Plan struct {
	Gaps []checkpoint.Gap
	// Since is the oldest transaction whose rows may be missing. Empty means all rows.
	Since string
	// Wanted is what an operator asked for.
	Wanted checkpoint.Wanted
	Selection
}

// Selection limits which rows are published. The zero value selects all.
type Selection struct {
	Tables map[string]bool // by slot.Definition.PublishedAs
	Topics map[string]bool
}

// HasTable reports whether the table's rows are selected.
func (s Selection) HasTable(table *slot.Definition) bool {
	return s.Tables == nil || s.Tables[table.PublishedAs().String()]
}

// HasTopic reports whether records of the topic are selected.
func (s Selection) HasTopic(topic string) bool { return s.Topics == nil || s.Topics[topic] }

// Partial reports whether some tables or topics are left out.
func (s Selection) Partial() bool { return s.Tables != nil || s.Topics != nil }

// Next plans the first backfill for the due gaps. It is false if there are none.
//
// Gaps with a known beginning come first. Tables whose rows of any age are missing follow by themselves,
// because old rows of the other tables were published. Topics that lost records come last, also by
// themselves, because the other topics may have deleted their old records by retention. Gaps of which an
// operator wants different rows are never filled together.
func Next(due []checkpoint.Gap) (Plan, bool) {
	const bounded, anyAge, lostTopics = 0, 1, 2
	rank := func(g checkpoint.Gap) int {
		switch {
		case g.Reason == checkpoint.KafkaLost:
			return lostTopics
		case g.OfAnyAge():
			return anyAge
		}
		return bounded
	}
	if len(due) == 0 {
		return Plan{}, false
	}
	first := slices.MinFunc(due, func(a, b checkpoint.Gap) int { return rank(a) - rank(b) })
	gaps := slices.DeleteFunc(slices.Clone(due), func(g checkpoint.Gap) bool { return rank(g) != rank(first) || g.Wanted != first.Wanted })
	plan := Plan{Gaps: gaps, Since: checkpoint.OldestOf(gaps), Wanted: first.Wanted}
	switch rank(first) {
	case anyAge:
		plan.Tables = make(map[string]bool)
		for _, g := range gaps {
			for _, table := range g.Tables {
				plan.Tables[table] = true
			}
		}
	case lostTopics:
		plan.Topics = continuity.LostTopics(gaps)
	}
	return plan, true
}

// Complete reports whether a proof of this plan shows that Kafka has every row up to the snapshot.
func (p Plan) Complete() bool { return !p.Partial() && p.Wanted.From.IsZero() }

// SlotIntact reports whether the stream can resume where it was: no gap is a failure of the slot.
func (p Plan) SlotIntact() bool {
	return !p.any(func(k stored.GapKind) bool { return !k.SlotIntact })
}

func (p Plan) any(match func(stored.GapKind) bool) bool {
	return slices.ContainsFunc(p.Gaps, func(g checkpoint.Gap) bool { return match(stored.KindOf(g.Reason)) })
}

// WasPublished reports whether Kafka has lost events of the plan.
func (p Plan) WasPublished() bool {
	return p.any(func(k stored.GapKind) bool { return k.WasPublished })
}

func (p Plan) historyLost() bool { return p.any(func(k stored.GapKind) bool { return k.HistoryLost }) }
func (p Plan) fromDump() bool    { return slices.ContainsFunc(p.Gaps, checkpoint.Gap.FromDump) }

// oldest returns the gap that begins first. Only the rows published before it precede all the gaps.
func (p Plan) oldest() checkpoint.Gap {
	if p.Since == "" {
		return p.Gaps[0] // a gap without a transaction id, such as that of a dump, may have begun last
	}
	return p.Gaps[slices.IndexFunc(p.Gaps, func(g checkpoint.Gap) bool { return g.PublishedBefore == p.Since })]
}

// offsets returns each partition's oldest offset in the gaps. Everything published since they began lies after it.
func (p Plan) offsets() map[checkpoint.Partition]int64 {
	offsets := make(map[checkpoint.Partition]int64)
	for _, gap := range p.Gaps {
		for partition, offset := range gap.Offsets {
			if known, ok := offsets[partition]; !ok || offset < known {
				offsets[partition] = offset
			}
		}
	}
	return offsets
}
