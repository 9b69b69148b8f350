// Package silence provides a timeout that restarts whenever data arrives, for reads whose size has no bound.
package silence

import (
	"context"
	"errors"
	"sync"
	"time"
)

// timeout is the context that WithTimeout returns. It has its own channel, so that derived contexts take their
// error from its Err.
type timeout struct {
	context.Context
	done  chan struct{}
	timer *time.Timer
	limit time.Duration
}

type timeoutKey struct{}

// WithTimeout is context.WithTimeout, except that a Listener can restart the timeout.
func WithTimeout(parent context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	if ctx.Err() != nil {
		return ctx, func() { cancel(nil) }
	}
	t := &timeout{Context: ctx, done: make(chan struct{}), limit: limit}
	t.timer = time.AfterFunc(limit, func() { cancel(context.DeadlineExceeded) })
	context.AfterFunc(ctx, func() {
		t.timer.Stop()
		close(t.done)
	})
	return t, func() { cancel(nil) }
}

func (t *timeout) Done() <-chan struct{} { return t.done }

func (t *timeout) Err() error {
	err := t.Context.Err()
	if err != nil && errors.Is(context.Cause(t.Context), context.DeadlineExceeded) {
		return context.DeadlineExceeded
	}
	return err
}

func (t *timeout) Value(key any) any {
	if key == (timeoutKey{}) {
		return t
	}
	return t.Context.Value(key)
}

// Restart restarts all of a context's timeouts.
func Restart(ctx context.Context) {
	if t, ok := ctx.Value(timeoutKey{}).(*timeout); ok {
		t.timer.Reset(t.limit)
		Restart(t.Context)
	}
}

// Listener restarts the timeouts of the calls that use a connection or wait for it. The zero value is ready to use.
type Listener struct {
	calls sync.Map // the keys are *context.Context
}

// Add registers a call's context until remove is called.
func (l *Listener) Add(ctx context.Context) (remove func()) {
	l.calls.Store(&ctx, nil)
	return func() { l.calls.Delete(&ctx) }
}

// Restart restarts the timeouts of all registered calls.
func (l *Listener) Restart() {
	for ctx := range l.calls.Range {
		Restart(*ctx.(*context.Context))
	}
}
