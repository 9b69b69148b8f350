package backfill

import (
	"slices"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/slot/catalog"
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
	Tables map[string]bool // by catalog.Definition.PublishedAs
	OIDs   map[uint32]bool // the same tables, which may have been renamed
	// Partitions, unless nil, are the OIDs of the only partitions that are read of these tables.
	Partitions []uint32
	// Attached are the OIDs of the partitions whose new rows PostgreSQL 14 may have omitted. All partitions are read then,
	// or those rows would overtake the events of their aggregates that the stream has yet to deliver.
	Attached []uint32
	Topics   map[string]bool
	Unread   map[string]*problem.Error // tables that are left out, with the reason
	// Postponed are tables that are left to another backfill of the same gaps.
	Postponed []string
}

// Limited reports whether a gap concerns only its own tables.
func Limited(g checkpoint.Gap) bool { return g.Only || g.OfAnyAge() }

// selectTables selects the tables of some gaps.
func selectTables(gaps ...checkpoint.Gap) Selection {
	s := Selection{Tables: make(map[string]bool), OIDs: make(map[uint32]bool)}
	if slices.ContainsFunc(gaps, isManual) {
		s.Partitions = checkpoint.PartitionsOf(gaps)
	} else {
		s.Attached = checkpoint.PartitionsOf(gaps)
	}
	for _, g := range gaps {
		if !Limited(g) {
			return Selection{}
		}
		for _, name := range g.Tables {
			s.Tables[name] = true
		}
		for _, entry := range g.Entries {
			if t, err := stored.ParseTable(entry); err == nil && t.OID != 0 {
				s.OIDs[t.OID] = true
			}
		}
	}
	return s
}

// HasTable reports whether the table's rows are selected.
func (s Selection) HasTable(table *catalog.Definition) bool {
	name := table.PublishedAs().String()
	if s.Unread[name] != nil || slices.Contains(s.Postponed, table.String()) {
		return false
	}
	return s.Tables == nil || s.Tables[name] || s.OIDs[table.OID]
}

// HasTopic reports whether records of the topic are selected.
func (s Selection) HasTopic(topic string) bool { return s.Topics == nil || s.Topics[topic] }

// Partial reports whether some tables or topics are left out.
func (s Selection) Partial() bool { return s.Tables != nil || s.Topics != nil || len(s.Unread) > 0 }

// Next plans the first backfill for the due gaps. It is false if there are none.
//
// Gaps of single tables come first, because they can have older rows than a gap of all tables. They are filled
// together only if they begin at the same transaction. Topics that lost records come last, by
// themselves, because the other topics may have deleted their old records by retention. Gaps of which an
// operator wants different rows are never filled together, nor are those of partitions and of whole tables.
func Next(due []checkpoint.Gap) (Plan, bool) {
	const anyAge, someTables, allTables, lostTopics = 0, 1, 2, 3
	rank := func(g checkpoint.Gap) int {
		switch {
		case g.Reason == checkpoint.KafkaLost:
			return lostTopics
		case g.OfAnyAge():
			return anyAge
		case g.Only:
			return someTables
		}
		return allTables
	}
	if len(due) == 0 {
		return Plan{}, false
	}
	first := slices.MinFunc(due, func(a, b checkpoint.Gap) int { return rank(a) - rank(b) })
	gaps := slices.DeleteFunc(slices.Clone(due), func(g checkpoint.Gap) bool {
		otherKind := (g.Partition() == 0) != (first.Partition() == 0) || g.Manual != first.Manual
		return otherKind || rank(g) != rank(first) || g.Wanted != first.Wanted || Limited(g) && (g.PublishedBefore != first.PublishedBefore || g.Asked != first.Asked)
	})
	plan := Plan{Gaps: gaps, Since: checkpoint.OldestOf(gaps), Wanted: first.Wanted, Selection: selectTables(gaps...)}
	if rank(first) == lostTopics {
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

// asked reports whether an operator has requested the backfill.
func (p Plan) asked() bool {
	return slices.ContainsFunc(p.Gaps, func(g checkpoint.Gap) bool { return g.Asked }) || p.any(func(k stored.GapKind) bool { return !k.Automatic })
}

// ofAnyAge reports whether the plan is for all rows of some tables.
func (p Plan) ofAnyAge() bool { return p.Tables != nil && p.Since == "" }

// manual reports whether the plan is for attached rows, whose numbers and times do not show which were published.
func (p Plan) manual() bool { return slices.ContainsFunc(p.Gaps, isManual) }

func isManual(g checkpoint.Gap) bool { return g.Manual }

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
