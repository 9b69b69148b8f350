package retry

import (
	"cmp"
	"context"
	"math/rand/v2"
	"time"
)

// The values of a Backoff's zero fields.
const (
	DefaultMin = 100 * time.Millisecond
	DefaultMax = 10 * time.Second
)

// Backoff is a delay that doubles. Its zero value is ready for use. It is
// not safe for concurrent use.
type Backoff struct {
	Min time.Duration // the first delay
	Max time.Duration // no delay is longer

	attempts int
}

// Next gives the delay before the next attempt, shortened at random by up to a fifth.
func (b *Backoff) Next() time.Duration {
	d := Doubled(cmp.Or(max(b.Min, 0), DefaultMin), cmp.Or(max(b.Max, 0), DefaultMax), b.attempts)
	b.attempts++
	return d - rand.N(d/5+1)
}

// Reset starts again from Min, after a success.
func (b *Backoff) Reset() { b.attempts = 0 }

// Doubled is first, doubled so many times, and no more than most. It is for a caller that counts
// the attempts itself.
func Doubled(first, most time.Duration, times int) time.Duration {
	for ; times > 0 && first < most; times-- {
		first += min(first, most-first) // cannot overflow
	}
	return min(first, most)
}

// Jittered is a time between half of d and d.
func Jittered(d time.Duration) time.Duration { return d/2 + rand.N(d/2+1) }

// Wait returns nil after d, or the cause of ctx's end if that comes first.
func Wait(ctx context.Context, d time.Duration) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
