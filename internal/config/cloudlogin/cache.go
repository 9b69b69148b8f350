package cloudlogin

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/walpost/walpost/internal/base/retry"
)

const (
	fetchTimeout = 20 * time.Second
	// minInterval is the shortest time between two fetches.
	minInterval = time.Second
	// maxRetryInterval is the longest wait after a failed fetch.
	maxRetryInterval = 15 * time.Second
	// refusedInterval limits the fetches that a server causes by refusing every token.
	refusedInterval = 10 * time.Second
	// noExpiryInterval is how often a value without an expiry is fetched again.
	noExpiryInterval = 5 * time.Minute
	// maxMargin is how long before its expiry a value is no longer used. Kafka accepts a token
	// that has just expired and then closes the connection, which looks like a network fault.
	maxMargin = 10 * time.Second
)

// cache holds a token, or AWS credentials, and renews it in the background after half of
// its lifetime. The other half is how long the service may be down without any effect.
type cache[T any] struct {
	from  service
	warn  func(*Error)
	fetch func(context.Context) (T, time.Time, error)

	mu        sync.Mutex
	value     T
	fetchedAt time.Time     // zero: there is no value
	useUntil  time.Time     // zero: the value does not expire
	err       *Error        // of the last fetch
	failures  int           // in a row
	fetching  chan struct{} // closed when the running fetch ends; nil: none is running
	timer     *time.Timer   // starts the next fetch
}

func newCache[T any](from service, warn func(*Error), fetch func(context.Context) (T, time.Time, error)) *cache[T] {
	return &cache[T]{from: from, warn: warn, fetch: fetch}
}

// get waits only if there is neither a valid value nor a failure to report.
func (c *cache[T]) get(ctx context.Context) (T, error) {
	var none T
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.valid() && c.err == nil {
		done := c.start()
		c.mu.Unlock()
		select {
		case <-done:
		case <-ctx.Done():
		}
		c.mu.Lock()
	}
	switch {
	case c.valid():
		return c.value, nil
	case c.err != nil:
		return none, c.err
	case errors.Is(ctx.Err(), context.Canceled):
		return none, ctx.Err()
	}
	return none, c.from.explain(context.DeadlineExceeded)
}

// last returns the newest value, even if it has expired.
func (c *cache[T]) last() T {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.value
}

// renewSoon replaces a value that a server has refused, as after a rotation of signing keys.
func (c *cache[T]) renewSoon() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err == nil && time.Since(c.fetchedAt) >= refusedInterval {
		c.start()
	}
}

// valid compares wall-clock times, because the monotonic clock stops while a machine is
// suspended. The mutex is held.
func (c *cache[T]) valid() bool {
	return !c.fetchedAt.IsZero() && (c.useUntil.IsZero() || time.Now().Before(c.useUntil))
}

// start begins a fetch unless one is running. The mutex is held.
func (c *cache[T]) start() <-chan struct{} {
	if c.fetching == nil {
		if c.timer != nil {
			c.timer.Stop()
		}
		c.fetching = make(chan struct{})
		go c.renew()
	}
	return c.fetching
}

// renew does not use a caller's context: a slow service may need longer than one connection attempt.
func (c *cache[T]) renew() {
	ctx, cancel := context.WithTimeout(context.Background(), fetchTimeout)
	defer cancel()
	value, expires, err := c.fetch(ctx)
	if err == nil && !expires.IsZero() && !time.Now().Before(expires) {
		err = expiredError(expires)
	}
	if warning := c.store(value, expires, err); warning != nil && c.warn != nil {
		c.warn(warning)
	}
}

// store records the result of a fetch and schedules the next one. It returns the first
// failure of a series if no caller is going to see it.
func (c *cache[T]) store(value T, expires time.Time, err error) (warning *Error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	next := noExpiryInterval
	if err != nil {
		c.err = c.from.explain(err)
		if c.failures == 0 && c.valid() {
			warning = c.err
		}
		next = retry.Jittered(retry.Doubled(minInterval, maxRetryInterval, c.failures))
		c.failures++
	} else {
		c.value, c.fetchedAt, c.useUntil, c.err, c.failures = value, time.Now(), time.Time{}, nil, 0
		if !expires.IsZero() {
			lifetime := time.Until(expires)
			c.useUntil, next = expires.Round(0).Add(-min(lifetime/10, maxMargin)), lifetime/2
		}
	}
	close(c.fetching)
	c.fetching = nil
	c.timer = time.AfterFunc(max(next, minInterval), func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.start()
	})
	return warning
}
