package initcmd

import (
	"context"
	"errors"
	"slices"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/record/rows"
	selection "github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/slot"
)

// ResolvePatterns replaces the patterns by the tables that init sets up. It only warns if no table exists yet, or if
// some of the tables do not fit the mapping: the relay adds or reports them later.
func ResolvePatterns(ctx context.Context, a *command.App, cfg *config.Config) (*config.Config, error) {
	resolved, err := a.ResolvePatterns(ctx, cfg, true)
	if errors.Is(err, selection.ErrNoTable) {
		a.Warn(err.Error()+", so the relay will wait for the first one", problem.Hint(err))
		resolved = new(*cfg)
		resolved.Postgres.Tables = nil
		return resolved, nil
	}
	if err != nil || !cfg.Postgres.HasPatterns() {
		return resolved, err
	}
	err = a.Run(ctx, cfg, inspectSpec, func(s *command.Session) error {
		tables := resolved.Postgres.Tables
		unfit, err := selection.Unfit(ctx, s.Conn, rows.SlotTables(tables), rows.FitsEntry(cfg))
		if len(unfit) == len(tables) {
			return err // the set-up proposes a mapping
		}
		resolved.Postgres.Tables = slices.DeleteFunc(tables, func(t config.Table) bool {
			cause := unfit[slot.Table{Schema: t.Schema, Name: t.Name}]
			if cause == nil || t.MatchedBy == nil {
				return false
			}
			s.Warn("leaving out a table: "+cause.Error(), `fix the table, then run "walpost init" again`)
			return true
		})
		return err
	})
	return resolved, err
}
