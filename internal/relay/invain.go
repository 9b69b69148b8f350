package relay

import (
	"context"
	"slices"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
)

// Optional things that the relay waits for when it starts. Where it was not there, it will not be there
// at the next start either, which waits less.
const (
	noCoordinator = "transaction coordinator"
	noGroup       = "group coordinator"
	noLeader      = "leader"
)

// noteInVain is called now and then while the relay streams.
func (r *recovery) noteInVain(ctx context.Context) {
	if !r.recovered.Load() || !r.claimed.Load() || !r.confirmer.onProvenStream() {
		return
	}
	status := r.sinkStatus()
	protection := status.Protection
	_, group := r.copies.off()
	what := []string{}
	for _, missing := range []struct {
		name string
		is   bool
	}{{noCoordinator, protection.NoCoordinator}, {noGroup, group}, {noLeader, protection.NoLeader}} {
		if missing.is {
			what = append(what, missing.name)
		}
	}
	for _, name := range status.Deleted {
		what = append(what, checkpoint.MissingTopic+name)
	}
	r.mu.Lock()
	same := slices.Equal(what, r.inVain)
	r.mu.Unlock()
	if same {
		return
	}
	if err := r.callStore(ctx, func(call context.Context) error { return r.opt.Store.WaitedInVain(call, what) }); err != nil {
		r.log.Debug("it is not noted what is missing", zap.Error(err))
		return
	}
	r.mu.Lock()
	r.inVain = what
	r.mu.Unlock()
}
