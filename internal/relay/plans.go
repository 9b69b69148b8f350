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
	"github.com/walpost/walpost/internal/relay/outboxes"
	"github.com/walpost/walpost/internal/relay/quarantine"
	"github.com/walpost/walpost/slot/catalog"
)

// tablePlans finds out which outbox table a relation is, and keeps the plans that build its records.
type tablePlans struct {
	*env
	tables      *outboxes.Known
	monitor     Monitor
	publication *publication
	quarantine  *quarantine.Keeper
	headers     *headers
	wait        *currentWait // the pump's

	byRelation map[*decoder.Relation]route.Plan // of this session; a nil plan marks a table that is no outbox
	streams    bool                             // the term reads the stream, not the tables
	backlogEnd pglogrepl.LSN                    // the end of the WAL when the session began, before any of its plans
	ownNames   bool                             // partitions of an outbox table are published under their own names
	described  bool                             // the server has described a table since the last row
}

// beginSession forgets the last session's plans, and notes the OIDs of the published outbox tables.
func (p *tablePlans) beginSession(published *catalog.Published) {
	p.byRelation = make(map[*decoder.Relation]route.Plan)
	p.streams = true
	p.ownNames = published.OwnNames()
	for _, t := range published.Tables {
		if table, ok := p.opt.Translator.Lookup(t.Schema, t.Name); ok {
			p.tables.Add(t.OID, table, t.Table)
		}
	}
}

// planOf returns the plan for a streamed row, or nil if its table is no outbox.
func (p *tablePlans) planOf(ctx context.Context, c *decoder.Change) (route.Plan, error) {
	plan, known := p.byRelation[c.Relation]
	if known {
		return plan, nil
	}
	plan, err := p.find(ctx, c)
	if err != nil {
		if reject, ok := errors.AsType[*event.Reject](err); ok {
			reject.LSN = c.Transaction.CommitLSN // the table is at fault; here is where
			if !reject.Passing && !p.opt.Source.Polls {
				err = withSkipHint(err, c.Transaction.CommitLSN)
			}
		}
		return nil, err
	}
	p.byRelation[c.Relation] = plan
	return plan, nil
}

// refresh updates the plans after the server has described a relation.
func (p *tablePlans) refresh(ctx context.Context, c *decoder.Change) error {
	p.described = true
	rel := c.Relation
	plan, known := p.byRelation[rel]
	if !known { // the table was altered: no row comes in its older form
		maps.DeleteFunc(p.byRelation, func(old *decoder.Relation, _ route.Plan) bool { return old.OID == rel.OID })
	}
	fromCatalog, ok := plan.(route.CatalogPlan)
	factsAreNewer := c.Transaction != nil && c.Transaction.CommitLSN < p.backlogEnd
	if !ok || factsAreNewer {
		return nil
	}
	defer p.wait.Store(p.wait.Swap(forCatalog))
	err := fromCatalog.Refresh(ctx)
	if _, unfit := errors.AsType[*event.Reject](err); unfit {
		delete(p.byRelation, rel) // planOf reports the table at its next row
		return nil
	}
	return err
}

// find compiles the plan for a relation, or returns nil if it is no outbox. It recognizes an outbox table by its OID,
// by the name that it had when the row was written, by a former name, or through the catalog.
func (p *tablePlans) find(ctx context.Context, c *decoder.Change) (route.Plan, error) {
	rel := c.Relation
	if len(p.opt.Translator.Tables()) == 0 {
		return nil, nil // only logical messages are events
	}
	if table, ok := p.tables.Index[rel.OID]; ok {
		return p.compileOutbox(ctx, rel, table)
	}
	if table, ok := p.opt.Translator.Lookup(rel.Namespace, rel.Name); ok {
		p.tables.Add(rel.OID, table, catalog.Table{Schema: rel.Namespace, Name: rel.Name})
		return p.compileOutbox(ctx, rel, table)
	}
	if pg.IsDrillSchema(rel.Namespace) {
		return nil, nil // a publication of all tables includes those of a drill
	}
	if former, err := catalog.ParseTable(p.tables.Gone[rel.OID]); err == nil {
		if plan, err := p.adoptAs(ctx, rel, former); plan != nil || err != nil {
			return plan, err
		}
	}
	return p.findInCatalog(ctx, c)
}

// findInCatalog is find for a partition, a table that a pattern has yet to adopt, or another application's table.
func (p *tablePlans) findInCatalog(ctx context.Context, c *decoder.Change) (route.Plan, error) {
	rel := c.Relation
	name := catalog.Table{Schema: rel.Namespace, Name: rel.Name}
	root, published, exists, err := p.findRoot(ctx, rel)
	if err != nil {
		return nil, err
	}
	if !exists {
		root = name
	} else if table, ok := p.opt.Translator.Lookup(root.Schema, root.Name); ok {
		return p.compileOutbox(ctx, rel, table)
	}
	formerOutbox := p.tables.Gone[rel.OID]
	// A partition that was dropped, detached or unpublished since does not lead to its table any more.
	maybeFormerPartition := p.ownNames && (!exists || !published)
	if !exists || formerOutbox == "" && !maybeFormerPartition {
		if adopted, err := p.adopt(ctx, rel, root); err != nil {
			return nil, err
		} else if adopted {
			return p.find(ctx, c)
		}
	}
	if root.Name == name.Name && root.Schema != name.Schema { // its schema was renamed before a relay saw it
		if plan, err := p.adoptAs(ctx, rel, name); plan != nil || err != nil {
			return plan, err
		}
	}
	switch {
	case formerOutbox != "":
		return nil, &unconfiguredError{rel.OID, formerOutbox, rel.Namespace + "." + rel.Name}
	case maybeFormerPartition:
		return p.findByColumns(ctx, c, exists)
	}
	// It is another application's table, a new one that is not configured yet, or a dropped copy of the outbox.
	defer p.wait.Store(p.wait.Swap(forCatalog))
	p.publication.noteUnconfigured(ctx, rel, root, exists, c.LSN)
	return nil, nil
}

// findByColumns takes a relation for a former partition of the first outbox table whose mapping fits it.
func (p *tablePlans) findByColumns(ctx context.Context, c *decoder.Change, exists bool) (route.Plan, error) {
	for table := range p.opt.Translator.Tables() {
		plan, err := p.compile(ctx, c.Relation, table)
		if _, differs := errors.AsType[*event.Reject](err); !differs || event.LacksHeader(err) {
			return plan, err
		}
	}
	if !exists {
		return nil, &unknownRelationError{c.Relation, c.Transaction.CommitLSN} // a partition may have had other columns
	}
	return nil, nil // an outbox table would be known by its OID, whatever became of its name and columns
}

// adoptAs returns the plan for a renamed table if the configuration selects its former name, and otherwise nil.
func (p *tablePlans) adoptAs(ctx context.Context, rel *decoder.Relation, former catalog.Table) (route.Plan, error) {
	_, err := p.adopt(ctx, rel, former)
	table, ok := p.opt.Translator.Lookup(former.Schema, former.Name)
	if ok {
		p.tables.Add(rel.OID, table, former)
	}
	if !ok || err != nil {
		return nil, err
	}
	return p.compileOutbox(ctx, rel, table)
}

// adopt offers a table to a translator that selects its tables by patterns.
func (p *tablePlans) adopt(ctx context.Context, rel *decoder.Relation, name catalog.Table) (bool, error) {
	adopter, ok := p.opt.Translator.(route.Adopter)
	if !ok {
		return false, nil
	}
	defer p.wait.Store(p.wait.Swap(forCatalog))
	return adopter.Adopt(ctx, rel, name.Schema, name.Name)
}

// compileOutbox returns the plan for a relation of an outbox table, even if it does not fit the mapping.
func (p *tablePlans) compileOutbox(ctx context.Context, rel *decoder.Relation, table int) (route.Plan, error) {
	plan, err := p.compile(ctx, rel, table)
	if reject, unfit := errors.AsType[*event.Reject](err); unfit {
		return p.planUnfit(ctx, rel, table, reject)
	}
	return plan, err
}

// compile makes a plan. For that, a connector's translator asks the catalog, until it has an answer.
func (p *tablePlans) compile(ctx context.Context, rel *decoder.Relation, table int) (route.Plan, error) {
	defer p.wait.Store(p.wait.Swap(forCatalog))
	plan, err := p.opt.Translator.Compile(ctx, rel, table)
	if p.streams && !p.opt.Source.Polls && event.LacksHeader(err) { // a polled row has the current columns
		plan, err = p.compileOlder(ctx, rel, table)
	}
	if err == nil {
		p.headers.note(p.log, p.opt.Translator.Tables()[table], plan)
	}
	return plan, err
}

// compileOlder makes a plan for rows that were written before the column of a listed header was added.
func (p *tablePlans) compileOlder(ctx context.Context, rel *decoder.Relation, table int) (route.Plan, error) {
	now, err := p.opt.PresentColumns(ctx, rel)
	if err != nil {
		return nil, err
	}
	return route.CompileOlder(ctx, p.opt.Translator, rel, table, now)
}

// findRoot asks the catalog for the topmost partitioned table of a relation. It tries until it has an
// answer.
func (p *tablePlans) findRoot(ctx context.Context, rel *decoder.Relation) (root catalog.Table, published, exists bool, err error) {
	defer p.wait.Store(p.wait.Swap(forCatalog))
	backoff := retry.Backoff{Min: 100 * time.Millisecond, Max: 5 * time.Second}
	for {
		root, published, exists, err = p.monitor.Root(ctx, rel.OID)
		if err == nil || ctx.Err() != nil {
			return root, published, exists, err
		}
		p.log.Warn("cannot look up a relation", zap.String("relation", rel.Namespace+"."+rel.Name), zap.Error(err))
		pg.TellWait(ctx, pg.Describe(err))
		if err := retry.Wait(ctx, backoff.Next()); err != nil {
			return catalog.Table{}, false, false, err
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

// unconfiguredError: rows of a table that was an outbox table may be events.
type unconfiguredError struct {
	oid       uint32
	was, name string
}

func (e *unconfiguredError) Error() string {
	return fmt.Sprintf("table %s (OID %d) was the outbox table %s, which is no longer configured: its rows would be skipped", e.name, e.oid, e.was)
}

func (e *unconfiguredError) Remedy() *problem.Remedy {
	return problem.Do("configure %s again until its rows are published; then remove the table from the publication, "+
		`or from the "tables" column of walpost.checkpoint`, e.was)
}
