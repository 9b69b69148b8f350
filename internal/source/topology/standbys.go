package topology

import (
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/slot"
)

// WatchStandbys periodically checks the slot on the DSN's other servers. It passes seen the number of those with a
// problem, or nil if there are no standbys. latest returns the slot's state on the session's server.
func (f *Follower) WatchStandbys(ctx context.Context, latest func() slot.Observation, seen func(wrong *int)) {
	tick := time.NewTicker(6 * f.Config.Postgres.PollInterval) // each look makes two connections to each server
	defer tick.Stop()
	told := ""
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		o := latest()
		if o.Info == nil || o.Err != nil || !o.Info.Exists {
			continue
		}
		list := slot.LookAtStandbys(ctx, f.Hosts.All(), f.Application+"/standbys", o.Info)
		if ctx.Err() != nil {
			return
		}
		wrong, first := 0, ""
		for i := range list {
			if s := &list[i]; s.Wrong() {
				if wrong++; wrong == 1 {
					first = s.Address + ": " + s.Text
				}
				if first != told {
					f.Log.Warn("the slot is not ready for failover on a standby", zap.String("standby", s.Address), zap.String("detail", s.Text), zap.String("hint", s.HintText))
				}
			}
		}
		told = first
		if len(list) > 0 {
			seen(&wrong)
		} else {
			seen(nil)
		}
	}
}
