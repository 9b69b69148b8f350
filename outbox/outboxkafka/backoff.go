package outboxkafka

import (
	"context"
	"math/rand/v2"
	"time"
)

// backoff yields waits that double up to a limit, with full jitter.
type backoff struct{ bound, limit time.Duration }

func newBackoff() backoff { return backoff{50 * time.Millisecond, 15 * time.Second} }

// newReadBackoff returns the backoff for requests to a partition's leader, which Kafka replaces within seconds.
func newReadBackoff() backoff { return backoff{50 * time.Millisecond, 2 * time.Second} }

func (b *backoff) next() time.Duration {
	wait := max(rand.N(b.bound), time.Millisecond)
	b.bound = min(2*b.bound, b.limit)
	return wait
}

// sleep waits for d, and returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
