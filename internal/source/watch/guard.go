package watch

import (
	"context"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/observe/metrics"
	"github.com/walpost/walpost/internal/relay/guard"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/job"
	"github.com/walpost/walpost/slot"
)

// Guard tracks how near the slot's retained WAL is to its limit. Fill the exported fields.
type Guard struct {
	Config    *config.Config
	Metrics   *metrics.Metrics
	Log       *zap.Logger
	Changed   func() // called when the stage changes
	OutOfRoom func() // called at each turn in the last stage; may be nil

	stage  atomic.Int32 // a guard.Stage
	status atomic.Pointer[diagnose.WALGuard]
}

// Job returns the job that judges the monitor's latest observation at every postgres.poll_interval. It sends no statement.
func (g *Guard) Job(latest func() slot.Observation) job.Job {
	watch := &guard.Watch{Budget: int64(g.Config.Guard.WALBudget)}
	var seen time.Time
	var blamed guard.Fault // in the last warning
	run := func(context.Context, *job.Turn) ([]health.Finding, error) {
		o := latest()
		if o.Info == nil || o.Err != nil || !o.At.After(seen) {
			return nil, nil
		}
		seen = o.At
		v := watch.Look(o.At, o.Info)
		g.status.Store(&diagnose.WALGuard{Stage: v.Stage.String(), Budget: watch.Budget, Growth: v.Rate})
		g.Metrics.Guarded(metrics.Guard{Stage: int(v.Stage), Left: v.Left, Budget: watch.Budget})
		before := guard.Stage(g.stage.Swap(int32(v.Stage)))
		if v.Stage != before {
			g.Changed()
		}
		own := *o.Info
		own.Active = true // also while it does not stream, this relay runs
		switch {
		case v.Stage > before, v.Stage > guard.Calm && v.Fault != blamed && v.ByOther():
			blamed = v.Fault
			g.Log.Warn("retained WAL is growing", zap.Stringer("stage", v.Stage), zap.String("detail", v.String()),
				zap.String("held_by", string(v.Fault)), zap.Stringer("hint", v.Hint(&own)))
		case v.Stage < before && v.Lost:
			g.Log.Error("PostgreSQL has invalidated the slot", zap.Stringer("hint", problem.Do("run %q to recreate the slot", walpost.Recover)))
		case v.Stage < before && v.Stage == guard.Calm:
			g.Log.Info("retained WAL is back at a safe level")
		}
		if v.Releases() && g.OutOfRoom != nil {
			g.OutOfRoom()
		}
		return nil, nil
	}
	return job.Job{Name: "guard", When: job.Always, Every: g.Config.Postgres.PollInterval, DuringDrain: true, Run: run}
}

// Status returns the result of the last turn, or nil before the first.
func (g *Guard) Status() *diagnose.WALGuard { return g.status.Load() }

// WALIsScarce reports whether there is so little room for WAL that walpost should write none without need.
func (g *Guard) WALIsScarce() bool { return guard.Stage(g.stage.Load()) >= guard.Urgent }
