package topology

import (
	"context"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/job"
	"github.com/walpost/walpost/slot"
)

// StandbysJob returns the job that checks the slot on the DSN's other servers, at every sixth postgres.poll_interval. It
// passes seen the number of those with a problem, or nil if there are no standbys. latest returns the slot's state on
// the session's server.
func (f *Follower) StandbysJob(latest func() slot.Observation, seen func(wrong *int)) job.Job {
	told := ""
	run := func(ctx context.Context, _ *job.Turn) ([]health.Finding, error) {
		o := latest()
		if o.Info == nil || o.Err != nil || !o.Info.Exists {
			return nil, nil
		}
		list := slot.LookAtStandbys(ctx, f.Hosts.All(), f.Application+"/standbys", o.Info)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		wrong, first := 0, ""
		for i := range list {
			if s := &list[i]; s.Wrong() {
				if wrong++; wrong == 1 {
					first = s.Address + ": " + s.Fault.Text
				}
				if first != told {
					f.Log.Warn("the slot is not ready for failover on a standby", zap.String("standby", s.Address), zap.String("detail", s.Fault.Text), zap.String("hint", s.Fault.Hint()))
				}
			}
		}
		told = first
		if len(list) > 0 {
			seen(&wrong)
		} else {
			seen(nil)
		}
		return nil, nil
	}
	// Each turn opens two connections to each server.
	return job.Job{Name: "standbys", When: job.Always, Every: 6 * f.Config.Postgres.PollInterval, DuringDrain: true, Run: run}
}
