package relay

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// TestStandbyFollowsAnotherPrimary: a relay that reads from a standby lives through a failover. The next one must not take
// the positions since for those of the old primary.
func TestStandbyFollowsAnotherPrimary(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &left{}
		b := withLeft(t, l)
		var follows atomic.Int32
		b.relay.opt.Source.Follows = follows.Load
		b.start()
		_, at := b.commit(row{"1", "a", "x"})
		b.awaitConfirmed(at)
		follows.Store(9)
		b.await("a checkpoint of the new timeline", func() bool {
			l.mu.Lock()
			defer l.mu.Unlock()
			return l.timeline == 9
		})
		b.stop(nil)
		_ = b.result()
	})
}
