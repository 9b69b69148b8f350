// Package selection keeps the publication in step with outbox tables that a configuration selects by pattern: a
// connector's include and exclude lists, or a wildcard in postgres.tables. A selected table is either added to the
// publication or reported with the statement that adds it. The relay backfills its earlier rows in both cases.
package selection

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/slot"
)

// Found are the tables that a configuration selects, whether they are in the publication or not.
type Found struct {
	Outbox []slot.Table
	Others []slot.Table // tables whose changes a connector publishes as they are
	Extend bool         // walpost may add tables to the publication
	Err    error        // further tables are selected, and cannot be published
}

// Selector compares a configuration with the catalog. Publication and Find are required, and a relay also sets Log.
type Selector struct {
	Publication string
	Find        func(context.Context, *pgx.Conn) (Found, error)
	// Fits returns a *slot.Error for a table that must not be added to the publication.
	Fits func(context.Context, *pgx.Conn, slot.Table) error
	// Adopt gets the published outbox tables before the relay does.
	Adopt    func(context.Context, *pgx.Conn, []slot.Table) error
	ReadOnly bool
	Log      *zap.Logger

	logged atomic.Value // the text of the last Matches.Err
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
		err = s.leaveOutLacking(ctx, conn, p, found, active, &matches)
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
	if err == nil {
		s.logged.Store("")
	} else if s.logged.Swap(err.Error()) != err.Error() {
		s.Log.Error("a selected table is not published", zap.Error(err), zap.String("hint", problem.Hint(err)))
	}
}

// leaveOutLacking adds what it can to the publication, and moves the rest from matches.Tables to matches.Err. If that
// would leave no table, all but the refused ones stay, so that the check of the publication fails.
func (s *Selector) leaveOutLacking(ctx context.Context, conn *pgx.Conn, p *slot.Publication, found Found, active bool, matches *slot.Matches) error {
	lacking, err := p.Lacking(ctx, conn, slices.Concat(found.Outbox, found.Others))
	if err != nil || len(lacking) == 0 {
		return err
	}
	unread := func(t slot.Table) bool { return !slices.Contains(found.Outbox, t) } // only the stream has their rows
	refused, err := Refusals(ctx, conn, slices.DeleteFunc(slices.Clone(lacking), unread), false)
	if err != nil {
		return err
	}
	matches.Tables = slices.DeleteFunc(slices.Clone(found.Outbox), func(t slot.Table) bool { return refused[t] != nil })
	var addable []slot.Table
	waiting := make(map[slot.Table]bool)
	for _, t := range lacking {
		if waiting[t] {
			continue
		}
		if waiting[t] = true; refused[t] != nil {
			matches.Err = refused[t]
			continue
		}
		err := checkWritable(ctx, conn, p, t)
		if err == nil && s.Fits != nil {
			err = s.Fits(ctx, conn, t)
		}
		_, unfit := errors.AsType[*slot.Error](err)
		switch {
		case unfit:
			matches.Err = err
		case err == nil:
			addable = append(addable, t)
		default:
			return err
		}
	}
	if active && found.Extend && !s.ReadOnly {
		added, err := s.addOwned(ctx, conn, addable)
		if err != nil {
			return err
		}
		for _, t := range added {
			delete(waiting, t)
		}
		addable = slices.DeleteFunc(addable, func(t slot.Table) bool { return !waiting[t] })
	}
	if len(addable) > 0 {
		if matches.Err, err = notPublished(ctx, conn, p.Name, addable); err != nil {
			return err
		}
	}
	if published := slices.DeleteFunc(slices.Clone(found.Outbox), func(t slot.Table) bool { return waiting[t] }); len(published) > 0 {
		matches.Tables = published
	}
	return nil
}
