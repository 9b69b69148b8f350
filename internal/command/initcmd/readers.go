package initcmd

import (
	"context"
	"fmt"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/source/readers"
	"github.com/walpost/walpost/internal/source/setup"
)

var readersSpec = command.Spec{Purpose: "init", Server: command.Primary}

// prepareSwitch returns the readers of the tables before the set-up, or nil, and sets opt.Switches. If it fails, the set-up
// either reports the same cause or records a gap.
func prepareSwitch(ctx context.Context, a *command.App, cfg *config.Config, opt *setup.Desired) (g *readers.Group) {
	if opt.Copy || opt.Source == setup.Marks {
		return nil
	}
	_ = a.Run(ctx, cfg, readersSpec, func(s *command.Session) (err error) {
		if err = pg.CheckSchemaOwners(ctx, s.Conn.PgConn()); err != nil {
			return err
		}
		if g, err = s.Readers(ctx, opt.Tables); err == nil {
			opt.Switches, err = g.PrepareSwitch(ctx, s.Conn)
		}
		return err
	})
	return g
}

// recordStart records where the slot or cursor begins, and names the readers that already serve the tables of a new one.
func recordStart(ctx context.Context, a *command.App, cfg *config.Config, g *readers.Group, result *setup.Report) {
	state := result.Items[len(result.Items)-1].State
	if g == nil || len(g.Others) == 0 || state == setup.Later {
		return
	}
	if err := a.Run(ctx, cfg, readersSpec, func(s *command.Session) error { return g.RecordStart(ctx, s.Conn, state == setup.Created) }); err != nil {
		a.Warn(fmt.Sprintf("cannot record where %s begins: %v", &g.Own, err), problem.Do("run init again before it replaces another slot or cursor"))
	}
	for _, r := range g.Others {
		otherTopics := r.Routing != "" && g.Own.Routing != "" && r.Routing != g.Own.Routing
		if !r.Exists || g.Known || otherTopics {
			continue
		}
		steps := problem.Do("stop its relay, start the new one, and run %q", walpost.SlotDropWhy.With("replaced").For(g.Flags(r)))
		if len(result.Gaps) == 0 {
			steps = problem.Do("run %q, %s", walpost.Drain.For(g.Flags(r)), steps)
		}
		a.Warn(fmt.Sprintf("%s already serves these tables", r),
			problem.Do("to replace it, %s. If %s is a mistake, run %q", steps, &g.Own, walpost.SlotDropWhy.With("mistake").For(g.Flags(&g.Own))))
	}
}
