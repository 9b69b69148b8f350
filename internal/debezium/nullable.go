package debezium

import (
	"slices"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/debezium/column"
	"github.com/walpost/walpost/internal/debezium/router"
)

// The catalog can be ahead of the stream, and call a column NOT NULL that was nullable when a row was written. A NULL
// in the row proves that, so such a row is built from the facts that its column had before.

// keepNullable sets WhenNullable in each column of current that is NOT NULL, and was once seen nullable or is new. The
// server describes a new column only with its first row, when the migration may already have filled it.
func keepNullable(current, known []column.Info) {
	for i := range current {
		c := &current[i]
		if !c.NotNull || len(known) == 0 {
			continue
		}
		old := *c
		old.NotNull = false
		if at := slices.IndexFunc(known, func(old column.Info) bool { return old.Name == c.Name }); at >= 0 {
			old = known[at]
		}
		c.WhenNullable = &old
		if old.NotNull {
			c.WhenNullable = old.WhenNullable
		}
	}
}

// compiled has the plans of one relation. P is a plan of the router.
type compiled[P any] struct {
	facts   []column.Info // from which the plans were compiled
	current P
	earlier P     // for rows with a NULL in a column of notNull
	notNull []int // the relation's columns that have become NOT NULL
}

// compileFacts compiles the plans of a relation.
func compileFacts[P any](rel *decoder.Relation, facts []column.Info, compile func(*decoder.Relation, router.Table) (P, error)) (compiled[P], error) {
	current, err := compile(rel, describe(rel, facts))
	plans := compiled[P]{facts: facts, current: current}
	if err != nil {
		return plans, err
	}
	var notNull []int
	earlierFacts := slices.Clone(facts)
	for i, c := range facts {
		if at := columnIndex(rel, c.Name); at >= 0 && c.WhenNullable != nil {
			notNull = append(notNull, at)
			earlierFacts[i] = *c.WhenNullable
		}
	}
	if len(notNull) == 0 {
		return plans, nil
	}
	if earlier, err := compile(rel, describe(rel, earlierFacts)); err == nil { // otherwise the migration has made the table fit
		plans.earlier = earlier
		plans.notNull = notNull
	}
	return plans, nil
}

// planOf returns the plan for a change.
func (p *compiled[P]) planOf(c *decoder.Change) P {
	for _, at := range p.notNull {
		if at < len(c.New) && c.New[at].Kind == decoder.Null {
			return p.earlier
		}
	}
	return p.current
}
