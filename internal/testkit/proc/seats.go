package proc

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"
)

// Seats is a semaphore that all of this user's processes share. Each seat is a file lock, so a
// process that is killed frees its seats.
type Seats struct {
	name  string
	count int
	queue chan struct{} // only the waiter that holds its one token polls the locks
}

// NewSeats returns the semaphore of that name. Every process must give the same count.
func NewSeats(name string, count int) *Seats {
	return &Seats{name: name, count: count, queue: make(chan struct{}, 1)}
}

// Take waits for a free seat. Unlocking the result frees it.
func (s *Seats) Take(ctx context.Context) (*Lock, error) {
	dir, err := root()
	if err != nil {
		return nil, err
	}
	expired := func() error { return fmt.Errorf("wait for a seat for %s: %w", s.name, context.Cause(ctx)) }
	select {
	case s.queue <- struct{}{}:
		defer func() { <-s.queue }()
	case <-ctx.Done():
		return nil, expired()
	}
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		for i := range s.count {
			lock, err := TryLock(filepath.Join(dir, fmt.Sprintf("seat-%s-%d", s.name, i)))
			if !errors.Is(err, ErrLocked) {
				return lock, err
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil, expired()
		}
	}
}
