package initcmd

import (
	"context"
	"errors"
	"slices"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/slot/catalog"
)

// addSelected completes opt with the tables that patterns match, and with the change that adds them to an existing
// publication. It only warns if no table exists yet, or if some tables are unfit: the relay adds or reports them later.
func addSelected(ctx context.Context, s *command.Session, opt *setup.Desired) error {
	selected, err := s.Outbox.Select(ctx, s.Conn)
	if errors.Is(err, tables.ErrNoTable) {
		s.Warn(err.Error()+", so the relay will wait for the first one", problem.RemedyOf(err))
		return nil
	}
	if err != nil {
		return err
	}
	opt.Tables = selected.Candidates
	unfit, err := s.Outbox.CheckTables(ctx, s.Conn, opt.Tables)
	if err != nil {
		return err
	}
	if len(unfit) < len(opt.Tables) { // otherwise the set-up proposes a mapping
		opt.Tables = slices.DeleteFunc(opt.Tables, func(t catalog.Table) bool {
			if unfit[t] == nil || !s.Outbox.Selects(t) {
				return false
			}
			s.Warn("leaving out a table: "+unfit[t].Error(), problem.Do("fix the table, then run %q again", walpost.Init))
			return true
		})
	}
	p, err := catalog.FindPublication(ctx, s.Conn, opt.Publication)
	if p == nil {
		return err
	}
	lacking, err := tables.Addable(ctx, s.Conn, p, opt.Tables[len(s.Outbox.Named):])
	if len(lacking) > 0 {
		opt.Change = &setup.PublicationChange{Statement: tables.AddStatement(opt.Publication, lacking), Note: "added " + tables.Quoted(lacking)}
	}
	return err
}
