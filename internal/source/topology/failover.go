package topology

import (
	"context"
	"errors"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/job"
)

// FailoverJob returns the job that checks, periodically and when a session finds signs of a failover, that the DSN still
// leads to the session's server.
func (f *Follower) FailoverJob() job.Job {
	run := func(ctx context.Context, _ *job.Turn) ([]health.Finding, error) {
		f.checkServers(ctx)
		return nil, nil
	}
	return job.Job{Name: "failover", When: job.Always, Every: f.Source.WatchInterval(), Wake: f.look, DuringDrain: true, Run: run}
}

// checkServers compares old primaries, and ends the session if the DSN selects another server.
func (f *Follower) checkServers(ctx context.Context) {
	f.compareRivals(ctx)
	f.lookAtStale(ctx)
	at := f.Hosts.Config()
	known := f.CommitsElsewhere() != nil
	err := f.Hosts.Newer(ctx)
	if err == nil {
		f.compareOldPrimaries(ctx)
	}
	if two, ok := errors.AsType[*pg.Error](f.CommitsElsewhere()); ok && !known {
		f.Log.Error("events of another primary are not published", zap.Error(two), zap.Stringer("hint", two.Remedy()))
	}
	if err == nil {
		err = f.diverged(ctx)
	}
	if !errors.Is(err, pg.ErrDiverged) {
		f.lookAtPrimary(ctx)
	}
	if err == nil || ctx.Err() != nil || at != f.Hosts.Config() {
		return
	}
	f.Log.Warn("closing the stream and reconnecting to the server that the DSN now selects", zap.Error(err))
	f.Hosts.Ended(at)
	s := f.stream.Load()
	if s != nil {
		(*s).EndFor(err)
	}
	if !f.IsActive() {
		// Rows of a table are being published. Those in flight may wait for the
		// checkpoint, which was kept on the old server.
		if err := f.Locate(ctx); err != nil {
			f.Log.Warn("cannot move the checkpoint connection to another server", zap.Error(err))
		}
	}
}
