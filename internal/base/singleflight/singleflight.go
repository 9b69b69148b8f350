// Package singleflight makes one call for many callers that ask for the same value at the same time.
package singleflight

import (
	"context"
	"sync"
	"time"
)

// Query calls Ask for a value that should be there at once, and stops waiting when it is
// not: a deadlock must show in the answer, not hang it. At most one call is
// under way, however many callers there are; those that come meanwhile share
// its result.
type Query[T any] struct {
	Ask     func() T
	Timeout time.Duration
	// MaxAge is how long a result is given to later callers, too. Zero: a later caller asks again.
	MaxAge time.Duration

	mu     sync.Mutex
	newest *call[T]
}

type call[T any] struct {
	done  chan struct{} // closed by the call, when the rest is there
	at    time.Time
	value T
}

// Get is false when there was no answer in time.
func (a *Query[T]) Get(ctx context.Context) (T, bool) {
	c := a.join()
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	select {
	case <-c.done:
		return c.value, true
	case <-ctx.Done():
		var none T
		return none, false
	}
}

func (a *Query[T]) join() *call[T] {
	a.mu.Lock()
	defer a.mu.Unlock()
	if c := a.newest; c != nil {
		select {
		case <-c.done:
			if time.Since(c.at) < a.MaxAge {
				return c
			}
		default:
			return c
		}
	}
	c := &call[T]{done: make(chan struct{})}
	a.newest = c
	go func() {
		c.value = a.Ask()
		c.at = time.Now()
		close(c.done)
	}()
	return c
}
