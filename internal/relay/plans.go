package relay

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/slot"
)

// planOf is nil for a table that is no outbox.
func (p *pump) planOf(ctx context.Context, c *decoder.Change) (route.Plan, error) {
	plan, known := p.plans[c.Relation]
	if known {
		return plan, nil
	}
	plan, err := p.findPlan(ctx, c)
	if err != nil {
		if reject, ok := errors.AsType[*event.Reject](err); ok {
			reject.LSN = c.Transaction.CommitLSN // the table is at fault; here is where
			if !reject.Passing && !p.opt.Source.Polls {
				err = withSkipHint(err, c.Transaction.CommitLSN)
			}
		}
		return nil, err
	}
	p.plans[c.Relation] = plan
	return plan, nil
}

// refreshPlan updates the plans after the server has described a relation.
func (p *pump) refreshPlan(ctx context.Context, c *decoder.Change) error {
	rel := c.Relation
	plan, known := p.plans[rel]
	if !known { // the table was altered: no row comes in its older form
		maps.DeleteFunc(p.plans, func(old *decoder.Relation, _ route.Plan) bool { return old.OID == rel.OID })
	}
	fromCatalog, ok := plan.(route.CatalogPlan)
	factsAreNewer := c.Transaction != nil && c.Transaction.CommitLSN < p.backlogEnd
	if !ok || factsAreNewer {
		return nil
	}
	defer p.blocked.Store(p.blocked.Swap(true))
	err := fromCatalog.Refresh(ctx)
	if _, unfit := errors.AsType[*event.Reject](err); unfit {
		delete(p.plans, rel) // planOf reports the table at its next row
		return nil
	}
	return err
}

// findPlan finds out which outbox table a relation is: by its OID, by the name that it
// had when the row was written (the table may have been replaced since), or as a
// partition.
func (p *pump) findPlan(ctx context.Context, c *decoder.Change) (route.Plan, error) {
	translator, rel := p.opt.Translator, c.Relation
	if len(translator.Tables()) == 0 {
		return nil, nil // only logical messages are events
	}
	table, ok := p.tables.index[rel.OID]
	if !ok {
		if table, ok = translator.Lookup(rel.Namespace, rel.Name); ok {
			p.tables.add(rel.OID, table, slot.Table{Schema: rel.Namespace, Name: rel.Name})
		}
	}
	if !ok && pg.IsDrillSchema(rel.Namespace) {
		return nil, nil // a publication of all tables includes those of a drill
	}
	if former, err := slot.ParseTable(p.tables.gone[rel.OID]); !ok && err == nil {
		if table, ok, err = p.adoptAs(ctx, rel, former); err != nil {
			return nil, err
		}
	}
	if !ok {
		root, published, exists, err := p.findRoot(ctx, rel)
		if err != nil {
			return nil, err
		}
		if !exists {
			root = slot.Table{Schema: rel.Namespace, Name: rel.Name}
		}
		table, ok = translator.Lookup(root.Schema, root.Name)
		if adopter, can := translator.(route.Adopter); can && !ok && (!exists || p.tables.gone[rel.OID] == "" && (published || !p.ownNames)) {
			if adopted, err := p.adopt(ctx, adopter, rel, root); err != nil {
				return nil, err
			} else if adopted {
				return p.findPlan(ctx, c)
			}
		}
		if exists && !ok && root.Name == rel.Name && root.Schema != rel.Namespace { // its schema was renamed before a relay saw it
			if table, ok, err = p.adoptAs(ctx, rel, slot.Table{Schema: rel.Namespace, Name: rel.Name}); err != nil {
				return nil, err
			}
		}
		switch {
		case exists && ok:
		case p.tables.gone[rel.OID] != "":
			return nil, &unconfiguredError{rel.OID, p.tables.gone[rel.OID], rel.Namespace + "." + rel.Name}
		case exists && published, !p.ownNames:
			// Another application's table, in a publication that has more tables than ours;
			// or a new one that is not configured yet; or a copy of the outbox that was dropped again.
			defer p.blocked.Store(p.blocked.Swap(true))
			p.publication.noteUnconfigured(ctx, rel, root, exists, c.LSN)
			return nil, nil
		default:
			// Dropped since, or detached from its table, or taken out of the
			// publication: what it was can only be told by its looks. A partition of
			// an outbox table has the columns of one.
			for table = range translator.Tables() {
				plan, err := p.compile(ctx, rel, table)
				if _, differs := errors.AsType[*event.Reject](err); !differs {
					return plan, err // an error here says that the relay could not look
				}
			}
			if !exists {
				return nil, &unknownRelationError{rel, c.Transaction.CommitLSN} // a partition may have had other columns
			}
			// Outbox tables are known by their OIDs, whatever became of their names and columns.
			return nil, nil
		}
	}
	plan, err := p.compile(ctx, rel, table)
	if reject, unfit := errors.AsType[*event.Reject](err); unfit {
		return p.planUnfit(ctx, rel, table, reject)
	}
	return plan, err
}

// adoptAs makes a renamed table an outbox table if the configuration selects its former name.
func (p *pump) adoptAs(ctx context.Context, rel *decoder.Relation, former slot.Table) (table int, ok bool, err error) {
	if adopter, can := p.opt.Translator.(route.Adopter); can {
		_, err = p.adopt(ctx, adopter, rel, former)
	}
	if table, ok = p.opt.Translator.Lookup(former.Schema, former.Name); ok {
		p.tables.add(rel.OID, table, former)
	}
	return table, ok, err
}

// adopt lets a connector's translator ask the catalog, too.
func (p *pump) adopt(ctx context.Context, adopter route.Adopter, rel *decoder.Relation, root slot.Table) (bool, error) {
	defer p.blocked.Store(p.blocked.Swap(true))
	return adopter.Adopt(ctx, rel, root.Schema, root.Name)
}

// compile makes a plan. For that, a connector's translator asks the catalog, until it has an answer.
func (p *pump) compile(ctx context.Context, rel *decoder.Relation, table int) (route.Plan, error) {
	defer p.blocked.Store(p.blocked.Swap(true)) // it is already where rows of a table are published
	plan, err := p.opt.Translator.Compile(ctx, rel, table)
	if err == nil {
		p.status.headers.note(p.log, p.opt.Translator.Tables()[table], plan)
	}
	return plan, err
}

// findRoot asks the catalog for the topmost partitioned table of a relation. It tries until it has an
// answer.
func (p *pump) findRoot(ctx context.Context, rel *decoder.Relation) (root slot.Table, published, exists bool, err error) {
	defer p.blocked.Store(p.blocked.Swap(true))
	backoff := retry.Backoff{Min: 100 * time.Millisecond, Max: 5 * time.Second}
	for {
		root, published, exists, err = p.monitor.Root(ctx, rel.OID)
		if err == nil || ctx.Err() != nil {
			return root, published, exists, err
		}
		p.log.Warn("cannot look up a relation", zap.String("relation", rel.Namespace+"."+rel.Name), zap.Error(err))
		if err := retry.Wait(ctx, backoff.Next()); err != nil {
			return slot.Table{}, false, false, err
		}
	}
}

type unknownRelationError struct {
	rel    *decoder.Relation
	commit pglogrepl.LSN
}

func (e *unknownRelationError) Error() string {
	return fmt.Sprintf("relation %s.%s (OID %d) no longer exists, and may have been a partition of an outbox table whose columns had other names", e.rel.Namespace, e.rel.Name, e.rel.OID)
}

func (e *unknownRelationError) Remedy() *problem.Remedy {
	return problem.If("it was not an outbox partition",
		"stop walpost, skip this transaction with %q, start walpost, and backfill with %q",
		walpost.SlotSkipTo.With(e.commit+1), walpost.Recover).
		Then("then close the gap with %q", walpost.GiveUp).
		Then("Limit the publication to the outbox tables to prevent a recurrence")
}
