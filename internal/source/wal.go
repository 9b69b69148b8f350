package source

import (
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/relay/guard"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/slot"
)

// muchLag is more than a publishing relay leaves unconfirmed without a write to its checkpoint.
const muchLag = 1 << 20

// GuardInput describes a slot for package guard. It takes the WAL's growth from the last checkpoint, which may be nil.
// A stalled relay keeps rewriting its checkpoint, but knows since when the slot has not moved, so GuardInput calls
// local for the status of a lagging slot's relay. That may be nil, too.
func GuardInput(cfg *config.Config, info *slot.Info, stored *checkpoint.Checkpoint, local func() *diagnose.Status) guard.Input {
	in := guard.Input{Slot: info, Budget: int64(cfg.Guard.WALBudget)}
	if stored != nil {
		in.Rate = guard.Since(info, uint64(stored.LSN), stored.SavedAt)
	}
	if !info.Active || info.LagBytes == nil || *info.LagBytes < muchLag {
		return in
	}
	if s := local(); s != nil && s.State == string(health.Holding) && s.LagSeconds != nil && info.ConfirmedFlushLSN != nil {
		since := info.ServerTime.Add(-time.Duration(*s.LagSeconds * float64(time.Second)))
		in.Rate = max(in.Rate, guard.Since(info, uint64(*info.ConfirmedFlushLSN), since))
	}
	return in
}

// judgeWAL takes the instance's budget if the configuration has none, so that both find the same stage.
func judgeWAL(cfg *config.Config, info *slot.Info, stored *checkpoint.Checkpoint, local *diagnose.Status) guard.Verdict {
	in := GuardInput(cfg, info, stored, func() *diagnose.Status { return local })
	if local != nil && local.WALGuard != nil && in.Budget == 0 {
		w := local.WALGuard
		in.Budget, in.Rate, in.Others = w.Budget, max(in.Rate, w.Growth), w.Growth
		for stage := guard.Notice; stage <= guard.Release; stage++ {
			if stage.String() == w.Stage {
				in.Before = stage
			}
		}
	}
	return guard.Judge(in)
}
