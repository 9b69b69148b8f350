package tables

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/slot/catalog"
)

// ErrNoTable means that the configuration selects no table, as before the application's first migration.
var ErrNoTable = fmt.Errorf("%w: none is selected", catalog.ErrTable)

// Found are the tables that patterns or lists select, whether they are in the publication or not.
type Found struct {
	Outbox []catalog.Table
	Others []catalog.Table // tables whose changes a connector publishes as they are
	// Unfit has those of Outbox that lack a column. If it is nil, Select checks each table with Mapping.Fits.
	Unfit  map[catalog.Table]error
	Extend bool // walpost may add tables to the publication
	// AddsAtStart reports that every start does so, even that of a command, so that these tables count as the outbox.
	AddsAtStart bool
	// Flowing reports that every table is known to be published and to fit, so that Select need not inspect them.
	Flowing bool

	Problem error // a further table is selected, and cannot be published
	Invalid error // no relay can start with this selection, and Outbox may be incomplete
}

// Selection is the result of Select.
type Selection struct {
	// Tables are the outbox of a command: Published, and the Unpublished ones if Found.AddsAtStart is set.
	Tables []catalog.Table
	// Published are the named tables, followed by the selected ones that are published. If there are none of either,
	// they are the unpublished ones, so that a check of the publication fails.
	Published []catalog.Table
	// Waiting are the selected tables whose rows do not reach the stream. Their definitions have only name and OID.
	Waiting Set
	// Candidates are the tables that a set-up considers, published or not: the named ones, followed by the selected ones
	// that are not in Found.Unfit.
	Candidates []catalog.Table
	// Problem names selected tables that are unpublished or unfit, and the remedy. It does not affect the others.
	Problem error

	invalid error // see Found
}

// Select returns the names of the outbox tables, and changes nothing. It sends no statement if the configuration names
// all tables in full. If no relay could start with the selection, it returns what it has found beside the error.
func (o *Outbox) Select(ctx context.Context, conn *pgx.Conn) (Selection, error) {
	s, err := o.compare(ctx, conn, false, zap.NewNop())
	if err == nil && len(s.Tables) == 0 {
		return s, s.Problem
	}
	return s, cmp.Or(err, s.invalid)
}

// Selector returns Select in the form of a relay's periodic check, or nil if the tables cannot change. The check adopts
// new tables. For the active relay, it also adds them to the publication, unless readOnly is set.
func (o *Outbox) Selector(readOnly bool, log *zap.Logger) catalog.Selector {
	if !o.HasPatterns {
		return nil
	}
	o.followed.Store(true)
	var logged atomic.Value // the text of the last problem
	return func(ctx context.Context, conn *pgx.Conn, active bool) (catalog.Matches, error) {
		s, err := o.compare(ctx, conn, active && !readOnly, log)
		if err == nil {
			err = o.AdoptSelection(ctx, conn, s.Published, s.Waiting)
		}
		switch {
		case err != nil:
			return catalog.Matches{}, err
		case !active:
		case s.Problem == nil || errors.Is(s.Problem, ErrNoTable):
			logged.Store("")
		case logged.Swap(s.Problem.Error()) != s.Problem.Error():
			log.Error("a selected table is not published", zap.Error(s.Problem), zap.Stringer("hint", problem.RemedyOf(s.Problem)))
		}
		matches := catalog.Matches{Tables: s.Published[len(o.Named):], Err: s.Problem}
		for _, t := range s.Waiting {
			matches.Waiting = append(matches.Waiting, catalog.WaitingTable{Table: t.Name, OID: t.Definition.OID})
		}
		return matches, nil
	}
}

// AdoptSelection makes the tables of a selection those of Resolve and of the translators, in addition to earlier ones.
func (o *Outbox) AdoptSelection(ctx context.Context, conn *pgx.Conn, names []catalog.Table, waiting Set) error {
	if err := o.Adopt(ctx, conn, names); err != nil {
		return err
	}
	o.waiting.Store(&waiting)
	return nil
}

// HasAdopted reports whether a selection with at least one table was adopted.
func (o *Outbox) HasAdopted() bool { return o.waiting.Load() != nil && len(o.Adopted()) > 0 }

// adoptOnce selects and adopts the tables at a command's first use. A relay's Selector keeps them up to date.
func (o *Outbox) adoptOnce(ctx context.Context, conn *pgx.Conn) error {
	if o.waiting.Load() != nil {
		return nil
	}
	s, err := o.Select(ctx, conn)
	if err != nil {
		return err
	}
	return o.AdoptSelection(ctx, conn, s.Tables, s.Waiting)
}

// compare compares the configuration with the catalog and the publication. With extend, it adds the tables that it may.
func (o *Outbox) compare(ctx context.Context, conn *pgx.Conn, extend bool, log *zap.Logger) (Selection, error) {
	if !o.HasPatterns {
		return Selection{Tables: o.Named, Published: o.Named, Candidates: o.Named}, nil
	}
	found, err := o.Match(ctx, conn)
	if err != nil {
		return Selection{}, err
	}
	var p *catalog.Publication
	if !found.Flowing {
		if p, err = catalog.FindPublication(ctx, conn, o.Publication); err != nil {
			return Selection{}, err
		}
	}
	s := Selection{Problem: cmp.Or(found.Invalid, found.Problem), invalid: found.Invalid}
	s.Candidates = slices.DeleteFunc(slices.Concat(o.Named, found.Outbox), func(t catalog.Table) bool { return found.Unfit[t] != nil })
	if found.Flowing || p == nil {
		s.Tables = slices.Concat(o.Named, found.Outbox)
		s.Published = s.Tables
		return s, nil
	}
	inspected, err := o.inspect(ctx, conn, p, found)
	if err != nil {
		return Selection{}, err
	}
	var lacking, added []catalog.Table
	var fault error
	for _, t := range inspected {
		switch Decide(Facts{Selected: true, Published: t.published, Fits: t.unfit == nil, Addable: t.obstacle == nil}).Action {
		case Add:
			lacking = append(lacking, t.Table)
		case Report:
			fault = cmp.Or(fault, t.obstacle, t.unfit)
		}
	}
	if extend && found.Extend && len(lacking) > 0 {
		if added, err = addOwned(ctx, conn, p.Name, lacking, log); err != nil {
			return Selection{}, err
		}
	}
	if lacking = slices.DeleteFunc(lacking, func(t catalog.Table) bool { return slices.Contains(added, t) }); len(lacking) > 0 {
		if fault, err = notPublished(ctx, conn, p.Name, lacking); err != nil {
			return Selection{}, err
		}
	}
	s.Published = slices.Clone(o.Named)
	s.Problem = cmp.Or(fault, s.Problem)
	s.addTables(inspected, added)
	s.Tables = s.Published
	if found.AddsAtStart {
		s.Tables = slices.Concat(s.Published, s.Waiting.In(Unpublished).Names())
	}
	return s, nil
}

// addTables appends each inspected outbox table to Published or Waiting.
func (s *Selection) addTables(inspected []table, added []catalog.Table) {
	var readable []catalog.Table
	for _, t := range inspected {
		switch {
		case !t.outbox:
		case t.published || slices.Contains(added, t.Table):
			s.Published = append(s.Published, t.Table)
		default:
			waiting := Table{Name: t.Table, Definition: &catalog.Definition{Table: t.Table, OID: t.OID}, State: Unpublished, Problem: s.Problem}
			if cause := cmp.Or(t.obstacle, t.unfit); cause != nil {
				waiting.State, waiting.Problem = Rejected, cause
			}
			s.Waiting = append(s.Waiting, waiting)
			if !t.refused {
				readable = append(readable, t.Table)
			}
		}
	}
	if len(s.Published) > 0 {
		return
	}
	if s.Problem != nil {
		s.Problem = &nonePublishedError{s.Problem, s.Waiting}
	}
	s.Published, s.Waiting = readable, nil
}

// nonePublishedError is the Problem of a selection without a published table.
type nonePublishedError struct {
	error
	waiting Set
}

func (e *nonePublishedError) Unwrap() error { return e.error }

// AllUnpublished returns the selected tables if a selection's Problem means that none of them is published.
func AllUnpublished(err error) (list []catalog.Unpublished) {
	if e, ok := errors.AsType[*nonePublishedError](err); ok {
		for _, t := range e.waiting {
			list = append(list, catalog.Unpublished{Table: t.Name, OID: t.Definition.OID})
		}
	}
	return list
}
