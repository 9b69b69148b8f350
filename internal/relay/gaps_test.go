package relay

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/walpost/walpost/checkpoint"
)

// gapless is a store whose gaps the role may not write.
type gapless struct{ *left }

func (gapless) NoteGap(context.Context, checkpoint.Gap) error { return checkpoint.ErrNoStore }

// TestI9GapThatCannotBeWritten: the checkpoint does not pass a gap that only this process knows of, however often the
// relay has tried to write it. From the old position, the next relay finds the gap again. Events flow, and status says
// that there is no checkpoint.
func TestI9GapThatCannotBeWritten(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &left{}
		b := withLeft(t, l)
		b.useStore(gapless{l})
		b.start()
		_, end := b.commit(row{"1", "a", "x"})
		b.awaitConfirmed(end)
		r := b.relay
		r.gaps.Note(checkpoint.Gap{From: 1, To: end, Reason: checkpoint.PublicationChanged})
		b.await("that the checkpoint is off", func() bool { return r.checkpointer.WhyOff() != nil })
		l.mu.Lock()
		saved := len(l.saved)
		l.mu.Unlock()
		_, end = b.commit(row{"2", "a", "y"})
		b.awaitConfirmed(end)
		for range 2 {
			if err := r.write(t.Context(), end, nil); !errors.Is(err, checkpoint.ErrNoStore) {
				t.Errorf("written: %v", err)
			}
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		if len(l.saved) != saved {
			t.Errorf("saved: %q", l.saved[saved:])
		}
	})
}
