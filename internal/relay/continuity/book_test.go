package continuity

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit/must"
)

func newBook(store Store) *Book {
	return NewBook(BookOptions{Store: store, Describe: func(*checkpoint.Gap) {}, Log: zap.NewNop(), Now: time.Now})
}

// TestLengthenedBeforeItIsWritten: the gap of a new table gets another end before it is in the database. It is still one of
// this table alone.
func TestLengthenedBeforeItIsWritten(t *testing.T) {
	t.Parallel()
	b := newBook(nil)
	b.Note(checkpoint.Gap{From: 0x100, To: 0x200, Reason: checkpoint.PublicationChanged, Tables: []string{"12 public.b"}, Only: true})
	b.Note(checkpoint.Gap{From: 0x100, To: 0x300, Reason: checkpoint.PublicationChanged, Lengthened: true})
	gaps := b.Open()
	if len(gaps) != 1 || !gaps[0].Only || !gaps[0].OfAnyAge() || gaps[0].To != 0x300 {
		t.Errorf("gaps %+v", gaps)
	}
}

// slowStore delays the answer of its first read until proceed is closed.
type slowStore struct {
	mu      sync.Mutex
	gaps    []checkpoint.Gap
	reads   int
	proceed chan struct{}
}

func (s *slowStore) NoteGap(_ context.Context, g checkpoint.Gap) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.gaps = append(s.gaps, g)
	return nil
}

func (s *slowStore) Gaps(context.Context) ([]checkpoint.Gap, error) {
	s.mu.Lock()
	s.reads++
	gaps, first := slices.Clone(s.gaps), s.reads == 1
	s.mu.Unlock()
	if first {
		<-s.proceed
	}
	return gaps, nil
}

func (*slowStore) Forgotten(context.Context, []checkpoint.Gap) ([]checkpoint.Gap, error) {
	return nil, nil
}

// TestI9SlowReadHidesNoGap checks that a list read before a gap was written does not replace the list that has it.
func TestI9SlowReadHidesNoGap(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		store := &slowStore{proceed: make(chan struct{})}
		b := newBook(store)
		done := make(chan error)
		syncInBackground := func() {
			go func() { done <- b.Sync(t.Context()) }()
			synctest.Wait()
		}
		syncInBackground()
		b.Note(checkpoint.Gap{From: 1, To: 2, Reason: checkpoint.SlotLost})
		syncInBackground()
		close(store.proceed)
		must.OK(t, errors.Join(<-done, <-done))
		if open := b.Open(); len(open) != 1 || b.Unwritten() {
			t.Errorf("open gaps %+v, unwritten %t; want one, written", open, b.Unwritten())
		}
	})
}
