package relay

import (
	"context"
	"slices"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/continuity"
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
	if !c.current().claim.Started() || c.checkpointer.LastClaim() == nil || !c.confirmer.OnProvenStream() {
		return
	}
	status := c.sink.Status()
	protection := status.Protection
	_, group := c.copies.off()
	what := stored.InVain{
		TransactionCoordinator: protection.NoCoordinator, GroupCoordinator: group, Leader: protection.NoLeader, DeletedTopics: status.Deleted,
	}.Entries()
	if c.inVain.is(what) {
		return
	}
	if err := continuity.CallStore(ctx, func(call context.Context) error { return c.opt.Store.WaitedInVain(call, what) }); err != nil {
		c.log.Debug("cannot record which protections are unavailable", zap.Error(err))
		return
	}
	c.inVain.set(what)
}
