package wire

import (
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/observe/metrics"
	"github.com/walpost/walpost/internal/relay/guard"
)

// guard tells how near the limit is of the WAL that the slot may hold back, each time that the
// monitor has looked.
func (w *wiring) guard(ctx context.Context) {
	tick := time.NewTicker(w.opt.Config.Postgres.PollInterval)
	defer tick.Stop()
	watch := &guard.Watch{Budget: int64(w.opt.Config.Guard.WALBudget)}
	var seen time.Time
	var blamed guard.Fault // in the last warning
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		o := w.slotMonitor.Latest()
		if o.Info == nil || o.Err != nil || !o.At.After(seen) {
			continue
		}
		seen = o.At
		v := watch.Look(o.At, o.Info)
		w.guarded.Store(&admin.WALGuard{Stage: v.Stage.String(), Budget: watch.Budget, Growth: v.Rate})
		w.metrics.Guarded(metrics.Guard{Stage: int(v.Stage), Left: v.Left, Budget: watch.Budget})
		before := guard.Stage(w.stage.Swap(int32(v.Stage)))
		if v.Stage != before {
			w.surveyor.request()
		}
		own := *o.Info
		own.Active = true // also while it does not stream, this relay runs
		switch {
		case v.Stage > before, v.Stage > guard.Calm && v.Fault != blamed && v.ByOther():
			blamed = v.Fault
			w.opt.Log.Warn("retained WAL is growing", zap.Stringer("stage", v.Stage), zap.String("detail", v.String()),
				zap.String("held_by", string(v.Fault)), zap.String("hint", v.Hint(&own)))
		case v.Stage < before && v.Lost:
			w.opt.Log.Error("PostgreSQL has invalidated the slot", zap.String("hint", `run "walpost recover" to recreate the slot`))
		case v.Stage < before && v.Stage == guard.Calm:
			w.opt.Log.Info("retained WAL is back at a safe level")
		}
		if v.Releases() && w.opt.OutOfRoom != nil {
			w.opt.OutOfRoom()
		}
	}
}

// walIsScarce says that there is little room for WAL, so that walpost writes none without need.
func (w *wiring) walIsScarce() bool { return guard.Stage(w.stage.Load()) >= guard.Urgent }
