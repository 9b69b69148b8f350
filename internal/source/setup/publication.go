package setup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/slot/catalog"
)

// publicationState describes the publication.
type publicationState struct {
	found  *catalog.Publication // nil if it does not exist
	others []catalog.Table      // some of its tables that are not outboxes
	unfit  error                // it leaves out rows or columns of the outbox
	// recreated are the tables that it lacks because they were dropped and created again.
	recreated []catalog.Table
}

// allowsAnyContent reports whether the publication may have more than the events, and may filter them.
func (d Desired) allowsAnyContent() bool {
	return d.Source == Slot && (d.WiderPublication || len(d.Tables) == 0)
}

func (o *observer) readPublication(ctx context.Context) (err error) {
	s := &o.publication
	s.found, err = catalog.FindPublication(ctx, o.primary, o.Publication)
	if err != nil {
		return err
	}
	published, unfit := catalog.CheckPublication(ctx, o.primary, o.Publication, o.Tables)
	s.unfit = unfit
	if unfit != nil {
		published = &catalog.Published{Publication: catalog.Publication{Name: o.Publication}}
		for t, table := range o.tables {
			if table.def != nil {
				published.Tables = append(published.Tables, catalog.PublishedTable{Table: t, OID: table.def.OID})
			}
		}
	} else if !o.allowsAnyContent() {
		s.unfit = catalog.CheckComplete(ctx, o.primary, published, o.Tables)
	}
	if s.found != nil && !o.WiderPublication {
		s.others, err = catalog.OtherTables(ctx, o.primary, published)
	}
	return err
}

// findRecreated finds the tables that init adds to the slot's own publication. It leaves alone a publication that has other
// tables, such as the renamed predecessor, or in which a table needs a replica identity.
func (o *observer) findRecreated(ctx context.Context) (err error) {
	s := &o.publication
	if s.unfit == nil || s.found == nil || s.found.Update || s.found.Delete || len(s.others) > 0 || o.WiderPublication || o.slot.stored == nil {
		return nil
	}
	recreated := slices.DeleteFunc(slices.Clone(o.Tables), func(t catalog.Table) bool {
		def := o.tables[t].def
		return def == nil || !s.found.HadPredecessor(o.slot.stored.Publication, def)
	})
	s.recreated, err = s.found.Lacking(ctx, o.primary, recreated)
	return err
}

func (p *planner) planPublication() (err error) {
	step := newStep(creating, "publication", p.Publication)
	exists := p.publication.found != nil
	missing := slices.DeleteFunc(slices.Clone(p.Tables), func(t catalog.Table) bool { return p.tables[t].def != nil })
	added := slices.Concat(missing, p.publication.recreated)
	switch {
	case p.KeepPublication, exists && p.Change == nil && len(added) == 0:
		err = p.publication.refusal(p.Desired, p.slot.hasPublished())
	case !exists && p.slot.stays() && !p.slot.stored.Known():
		text := fmt.Sprintf("slot %q was not created by walpost, and publication %q does not exist: "+
			"a publication created now could not decode the WAL that the slot retains", p.Slot, p.Publication)
		err = newError(catalog.ErrPublication, text, "name the slot's publication with --publication, "+
			"or choose another name with --slot; to remove an unused slot, see docs/operator-commands.md#drain-and-drop")
	case p.Change != nil:
		p.planChange(&step, *p.Change)
	case exists && len(missing) == 0:
		p.planChange(&step, PublicationChange{Statement: tables.AddStatement(p.Publication, added), Note: "added " + tables.Quoted(added)})
	case exists:
		err = p.checkExtensible(missing[0])
		step.sql = []string{"alter publication " + pg.QuoteIdent(p.Publication) + " add table " + tables.Quoted(added)}
	default:
		step.sql = p.unless(p.findPublicationSQL(), p.CreatePublicationSQL())
	}
	if !exists {
		step.State = Created
	} else if len(step.sql) > 0 {
		step.State = Upgraded
	}
	p.add(step)
	return err
}

// planChange makes a step change the publication.
func (p *planner) planChange(step *Step, change PublicationChange) {
	step.Note = change.Note
	step.sql = []string{change.Statement}
	step.run = func(a *applier, ctx context.Context) error {
		return a.changePublication(ctx, change.Statement, p.slot.hasPublished())
	}
}

func (d Desired) findPublicationSQL() string {
	query := "select from pg_publication where pubname = " + pg.QuoteLiteral(d.Publication)
	if d.OtherPublication != "" {
		query += " or pubname = " + pg.QuoteLiteral(d.OtherPublication)
	}
	return query
}

// CreatePublicationSQL publishes only inserts into the outbox: more would make updates and deletes fail on tables
// without a replica identity. Logical messages need a publication without tables.
func (d Desired) CreatePublicationSQL() string {
	statement := "create publication " + pg.QuoteIdent(d.Publication)
	if len(d.Tables) > 0 {
		statement += " for table " + tables.Quoted(d.Tables)
	}
	return statement + " with (publish = 'insert', publish_via_partition_root = true)"
}

// checkExtensible refuses to add a new table to a publication that may belong to another application.
func (p *planner) checkExtensible(missing catalog.Table) error {
	text := fmt.Sprintf("publication %q already exists without table %s, which does not exist", p.Publication, missing)
	e := newError(catalog.ErrPublication, text, "choose another name with --publication")
	if len(p.publication.others) > 0 {
		other := p.publication.others[0].String()
		e.Fix = problem.Do("if %s, which it publishes, is the outbox: --table %s", other, shell.Quote(other)).
			Else("if not, %s", e.Remedy())
	} else if p.slot.stored.Known() {
		return nil
	}
	return e
}

// refusal returns an error if the publication has less than the events, or more. One that a relay has used may have
// more, because a failover is no time for tidying up.
func (s publicationState) refusal(d Desired, used bool) error {
	alter := "alter publication " + pg.QuoteIdent(d.Publication)
	e := &problem.Error{Kind: catalog.ErrPublication, Text: fmt.Sprintf("publication %q ", d.Publication)}
	switch {
	case s.unfit != nil || s.found == nil || used || d.Source == Messages || d.allowsAnyContent():
		return s.unfit
	case s.found.AllTables:
		e.Text += "is for all tables: it publishes more than the outbox"
		e.Fix = problem.Do("choose another name with --publication: the outbox tables can be in several publications")
	case s.found.Update || s.found.Delete || s.found.Truncate:
		e.Text += "publishes " + s.found.Operations() + ": only an insert is an event"
		e.Fix = problem.SQL(alter + " set (publish = 'insert')").Warn(", or choose another name with --publication")
	case len(s.others) > 0 && !d.Patterns: // a tenant that was renamed out of the pattern stays in the publication
		e.Text += "publishes tables that are not configured as outboxes: " + strings.Join(catalog.TableNames(s.others), ", ")
		e.Fix = problem.SQL(alter + " drop table " + s.others[0].Quoted()).
			Warn(", name them with --table, or choose another name with --publication")
	default:
		return nil
	}
	return e
}

// changePublication runs the step's statement, and fails before the commit if the relay would refuse the result.
func (a *applier) changePublication(ctx context.Context, statement string, used bool) error {
	err := a.runSQL(ctx)
	if e, ok := catalog.Definite(err); ok && e.Kind == catalog.ErrDenied {
		e.Fix = problem.Plain("nothing was changed; as the owner of the tables, with CREATE on the database, run: " + statement)
		return e
	}
	if err != nil {
		return err
	}
	o := observer{Conn: a.Conn, Desired: a.Desired}
	err = o.readPublication(ctx)
	return cmp.Or(o.publication.refusal(a.Desired, used), err)
}

// recordPublication stores for which outbox the slot was created.
func (a *applier) recordPublication(ctx context.Context) error {
	published, err := catalog.CheckPublication(ctx, a.primary, a.Publication, a.Tables)
	if err != nil {
		return err
	}
	published.Incomplete = a.Source == Slot && len(a.Tables) == 0 // the slot awaits its tables
	return failed("record the slot's publication", checkpoint.NotePublication(ctx, a.primary, a.Slot, published.Mark()))
}
