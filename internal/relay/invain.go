package relay

import (
	"context"
	"slices"
	"sync/atomic"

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

// inVain is what was waited for in vain, as the checkpoint has it.
type inVain struct{ what atomic.Pointer[[]string] }

func (v *inVain) set(what []string) { v.what.Store(&what) }

func (v *inVain) is(what []string) bool {
	known := v.what.Load()
	return known == nil && len(what) == 0 || known != nil && slices.Equal(what, *known)
}

// noteInVain is the chore that stores it.
func (c *chores) noteInVain(ctx context.Context) {
	if !c.current().started.Load() || c.checkpointer.lastClaim.Load() == nil || !c.confirmer.onProvenStream() {
		return
	}
	status := c.sink.Status()
	protection := status.Protection
	_, group := c.copies.off()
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
	if c.inVain.is(what) {
		return
	}
	if err := callStore(ctx, func(call context.Context) error { return c.opt.Store.WaitedInVain(call, what) }); err != nil {
		c.log.Debug("it is not noted what is missing", zap.Error(err))
		return
	}
	c.inVain.set(what)
}
