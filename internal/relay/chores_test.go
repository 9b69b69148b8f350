package relay

import (
	"context"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestI9GapIsReadDuringLongStart checks that the chores give way to a start only for a moment.
func TestI9GapIsReadDuringLongStart(t *testing.T) {
	t.Parallel()
	scanning := make(chan struct{})
	store := &left{recovering: func(ctx context.Context) error {
		close(scanning)
		<-ctx.Done()
		return ctx.Err()
	}}
	b := withLeft(t, store)
	b.start()
	<-scanning
	must.OK(t, store.NoteGap(t.Context(), checkpoint.Gap{ID: 1, From: 10, To: 20, Reason: checkpoint.SlotMoved}))
	b.await("the gap", func() bool { return len(b.relay.gaps.Open()) == 1 })
}
