package ctxlock

import (
	"context"
	"errors"
	"testing"
)

func TestMutexWaitEnds(t *testing.T) {
	t.Parallel()
	m := New()
	m.Lock()
	ctx, cancel := context.WithCancelCause(t.Context())
	late := errors.New("too late")
	cancel(late)
	if err := m.LockContext(ctx); !errors.Is(err, late) {
		t.Errorf("waiting for a locked mutex: %v, want %v", err, late)
	}
	m.Unlock()
	if err := m.LockContext(t.Context()); err != nil {
		t.Errorf("a free mutex: %v", err)
	}
}
