// Package tables decides what happens to the outbox tables that a configuration selects by pattern: a connector's
// include and exclude lists, or a wildcard in postgres.tables. Decide has the rule. A Selector applies it to the
// catalog, and adds or reports tables. The relay applies it to what has changed, and records the gaps.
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
	"github.com/walpost/walpost/slot"
)

// ErrNoTable means that the configuration selects no table, as before the application's first migration.
var ErrNoTable = fmt.Errorf("%w: none is selected", slot.ErrTable)

// Found are the tables that a configuration selects, whether they are in the publication or not.
type Found struct {
	Outbox []slot.Table
	Unfit  map[slot.Table]error // those of Outbox that are known to lack a column
	Others []slot.Table         // tables whose changes a connector publishes as they are
	Named  bool                 // the configuration also names tables in full
	Extend bool                 // walpost may add tables to the publication
	Err    error                // further tables are selected, and cannot be published
}

// Selector compares a configuration with the catalog. Publication and Find are required, and a relay also needs
// Selects and Log.
type Selector struct {
	Publication string
	Find        func(context.Context, *pgx.Conn) (Found, error)
	// Selects reports whether the configuration would select a table of that name.
	Selects func(slot.Table) bool
	// Fits checks a table's columns against the mapping.
	Fits func(*slot.Definition) error
	// Adopt gets the published outbox tables before the relay does.
	Adopt    func(context.Context, *pgx.Conn, []slot.Table) error
	ReadOnly bool
	Log      *zap.Logger

	fitting atomic.Value // a map[layout]bool of the tables that passed Fits at the last check
	logged  atomic.Value // the text of the last Matches.Err
}

// Select implements slot.Selector.
func (s *Selector) Select(ctx context.Context, conn *pgx.Conn, active bool) (slot.Matches, error) {
	found, err := s.Find(ctx, conn)
	if err != nil {
		return slot.Matches{}, err
	}
	matches := slot.Matches{Tables: found.Outbox, Err: found.Err}
	p, err := slot.FindPublication(ctx, conn, s.Publication)
	if err == nil && p != nil {
		matches, err = s.decideEach(ctx, conn, p, found, active && found.Extend && !s.ReadOnly)
	}
	if err == nil && s.Adopt != nil {
		err = s.Adopt(ctx, conn, matches.Tables)
	}
	if err == nil && active {
		s.logChange(matches.Err)
	}
	return matches, err
}

// logChange logs a problem once, and again if it comes back.
func (s *Selector) logChange(err error) {
	if err == nil || errors.Is(err, ErrNoTable) {
		s.logged.Store("")
	} else if s.logged.Swap(err.Error()) != err.Error() {
		s.Log.Error("a selected table is not published", zap.Error(err), zap.String("hint", problem.Hint(err)))
	}
}

// decideEach adds or reports each table that does not flow. If no table would be left for the relay, the unpublished
// ones stay in the result, so that the check of the publication fails.
func (s *Selector) decideEach(ctx context.Context, conn *pgx.Conn, p *slot.Publication, found Found, extend bool) (slot.Matches, error) {
	tables, err := s.inspect(ctx, conn, p, found)
	if err != nil {
		return slot.Matches{}, err
	}
	var lacking, added []slot.Table
	var fault error
	for _, t := range tables {
		switch Decide(Facts{Selected: true, Published: t.published, Fits: t.unfit == nil, Addable: t.obstacle == nil}).Action {
		case Add:
			lacking = append(lacking, t.Table)
		case Report:
			fault = cmp.Or(fault, t.obstacle, t.unfit)
		}
	}
	if extend && len(lacking) > 0 {
		if added, err = s.addOwned(ctx, conn, lacking); err != nil {
			return slot.Matches{}, err
		}
	}
	if lacking = slices.DeleteFunc(lacking, func(t slot.Table) bool { return slices.Contains(added, t) }); len(lacking) > 0 {
		if fault, err = notPublished(ctx, conn, p.Name, lacking); err != nil {
			return slot.Matches{}, err
		}
	}
	matches := slot.Matches{Err: cmp.Or(fault, found.Err)}
	var readable []slot.Table
	for _, t := range tables {
		switch {
		case !t.outbox:
		case t.published || slices.Contains(added, t.Table):
			matches.Tables = append(matches.Tables, t.Table)
		default:
			matches.Waiting = append(matches.Waiting, slot.WaitingTable{Table: t.Table, OID: t.OID})
			if !t.refused {
				readable = append(readable, t.Table)
			}
		}
	}
	if len(matches.Tables) == 0 && !found.Named {
		if matches.Err != nil {
			matches.Err = &nonePublishedError{matches.Err, matches.Waiting}
		}
		return slot.Matches{Tables: readable, Err: matches.Err}, nil
	}
	return matches, nil
}

// nonePublishedError is the Matches.Err of a selection without a published table.
type nonePublishedError struct {
	error
	tables []slot.WaitingTable
}

func (e *nonePublishedError) Unwrap() error { return e.error }

// Unpublished returns the selected tables if a Matches.Err means that none of them is published.
func Unpublished(err error) (tables []slot.Unpublished) {
	if e, ok := errors.AsType[*nonePublishedError](err); ok {
		for _, t := range e.tables {
			tables = append(tables, slot.Unpublished{Table: t.Table, OID: t.OID})
		}
	}
	return tables
}
