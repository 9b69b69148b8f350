// Package ctxlock has a mutex for callers that hold it during a call to a server.
package ctxlock

import "context"

// Mutex is a lock that a waiting goroutine can give up on.
type Mutex chan struct{}

// New returns an unlocked Mutex.
func New() Mutex { return make(Mutex, 1) }

// Lock waits as long as it takes.
func (m Mutex) Lock() { m <- struct{}{} }

// Unlock releases the mutex.
func (m Mutex) Unlock() { <-m }

// LockContext is Lock, until ctx ends.
func (m Mutex) LockContext(ctx context.Context) error {
	select {
	case m <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
