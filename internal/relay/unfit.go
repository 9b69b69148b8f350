package relay

import (
	"context"
	"slices"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/sink"
)

// unfitPlan rejects every row of a selected table that does not fit the mapping, so that the rows wait in quarantine
// and the other tables flow. A row's id, topic and key come from the plan of a layout that fits. With them, cleanup
// spares the row, and later events of its aggregate wait for it (I2).
type unfitPlan struct {
	cause     event.Reject
	table     uint32
	conformer rowchange.Conformer
	fitting   route.Plan
}

// Callers find these interfaces by type assertion, so only this list makes their methods required.
var (
	_ route.LookupPlan = (*unfitPlan)(nil)
	_ route.PlacedPlan = (*unfitPlan)(nil)
	_ route.UnsurePlan = (*unfitPlan)(nil)
)

// planUnfit returns the plan for a relation that the translator has rejected. It returns the rejection if the relay
// has to stall: there is no quarantine, or no table fits, which suggests a wrong mapping.
func (p *tablePlans) planUnfit(ctx context.Context, rel *decoder.Relation, table int, cause *event.Reject) (route.Plan, error) {
	hasOtherTables := p.opt.Selects != nil && len(p.opt.Translator.Tables()) > 1
	canQuarantine := p.streams && p.quarantine.On() && !cause.Passing
	if !hasOtherTables || !canQuarantine {
		return nil, cause
	}
	defer p.wait.Store(p.wait.Swap(forCatalog))
	layout, err := p.opt.FittingLayout(ctx, rel)
	if err != nil {
		return nil, err
	}
	plan := &unfitPlan{cause: *cause, table: uint32(table), conformer: rowchange.NewConformer(rel, layout)}
	if plan.fitting, err = p.opt.Translator.Compile(ctx, plan.conformer.Relation, table); pg.IsLocked(err) {
		return nil, err
	} else if err != nil {
		return nil, cause
	}
	plan.cause.Unfit = true
	return plan, nil
}

func (u *unfitPlan) conform(c *decoder.Change) *decoder.Change {
	return u.conformer.Conform(c, decoder.Value{Kind: decoder.Null})
}

// Record implements route.Plan.
func (u *unfitPlan) Record(c *decoder.Change, rec *sink.Record) (bool, error) {
	c = u.conform(c)
	if c.Kind == decoder.KindUpdate {
		if publish, err := u.fitting.Record(c, rec); err == nil && !publish {
			return false, nil
		}
	}
	rec.Tag.Source = u.table
	reject := u.cause
	reject.LSN = c.Transaction.CommitLSN
	id := u.Columns().ID
	if at := slices.IndexFunc(c.Relation.Columns, func(column decoder.Column) bool { return column.Name == id }); at >= 0 {
		reject.EventID = string(c.New[at].Data)
	}
	return false, &reject
}

// Columns implements route.LookupPlan.
func (u *unfitPlan) Columns() route.Columns {
	if plan, ok := u.fitting.(route.LookupPlan); ok {
		return plan.Columns()
	}
	return route.Columns{}
}

// Place implements route.PlacedPlan.
func (u *unfitPlan) Place(c *decoder.Change) (topic string, key []byte, ok bool) {
	if plan, ok := u.fitting.(route.PlacedPlan); ok {
		return plan.Place(u.conform(c))
	}
	return "", nil, false
}

// Unsure implements route.UnsurePlan. Only an unreachable schema registry is worth stalling the other tables.
func (u *unfitPlan) Unsure() error {
	if plan, ok := u.fitting.(route.UnsurePlan); ok && event.IsRegistryAway(plan.Unsure()) {
		return plan.Unsure()
	}
	return nil
}
