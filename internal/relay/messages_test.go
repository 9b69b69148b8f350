package relay

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/gaphint"
)

// lookedAt counts how often the gaps are read.
type lookedAt struct {
	*left
	times atomic.Int32
}

func (l *lookedAt) Gaps(ctx context.Context) ([]checkpoint.Gap, error) {
	l.times.Add(1)
	return l.left.Gaps(ctx)
}

// TestI9NothingFillsTheGap: no table has the events of a gap, and an operator wants it filled. That
// ends no session. The gap stays, and says what to do.
func TestI9NothingFillsTheGap(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &left{gaps: []checkpoint.Gap{{ID: 1, From: 1, To: 2, Reason: checkpoint.SlotLost, Requested: true, PublishedBefore: "7"}}}
		b := withLeft(t, l)
		store := &lookedAt{left: l}
		b.relay.opt.Source.Messages = true
		b.useStore(store)
		b.start()
		_, end := b.commit(row{"1", "a", "x"})
		b.awaitConfirmed(end)
		before := store.times.Load()
		b.await("two more looks at the gaps", func() bool { return store.times.Load() >= before+2 })
		if n := b.sessions(); n != 1 {
			t.Errorf("%d sessions, want 1", n)
		}
		gaps := b.relay.Snapshot().Gaps
		if len(gaps) != 1 || !strings.Contains(gaphint.Remedy(gaps[0]).String(), "recover --give-up") || strings.Contains(gaphint.Remedy(gaps[0]).String(), "from the table") {
			t.Errorf("gaps: %+v", gaps)
		}
	})
}
