package dedup

import (
	"sync"
	"time"
)

// Budget is how long a protection against duplicates, the fence or the deduplication scan, may fail
// while the cluster works otherwise. When it is spent, delivery continues without the protection (I10).
//
//	missing                                  wait        protection that is off
//	a transaction coordinator                5 s         the fence (30 s if the cluster had one, or does not say)
//	a written partition's leader             30 s        the scan, for that partition
//	the replicas of its newest records       30 s        the scan, for those records
//	a written topic, which was deleted       5 s         the scan, for that topic (1 to 2 s at later startups)
//	read throughput, under a quota           30 s        the scan
//	the READ ACL on a topic                  -           the scan, for that topic
//	a partition rejects the producer id      -           the fence, until a startup after producer.id.expiration.ms
//
// A startup waits 30 s in total, and up to 2 s more for each further cause. The checkpoint records which
// waits timed out, and the next startup waits only 2 s for those.
type Budget struct {
	reader *Reader

	mu        sync.Mutex
	limit     time.Duration
	spent     time.Duration
	chargedTo time.Time // so that concurrent failures are charged once
}

// NewBudget returns a budget of which nothing is spent.
func (r *Reader) NewBudget(limit time.Duration) *Budget { return &Budget{reader: r, limit: limit} }

// StartupBudget returns the budget for the fence and the deduplication scan of a startup.
// It takes over the time that earlier steps have recorded with SetStartupSpent.
func (r *Reader) StartupBudget() *Budget {
	return &Budget{reader: r, limit: r.Limits.Total, spent: time.Duration(r.startupSpent.Swap(0))}
}

// StartupSpent returns how long the steps before the next StartupBudget have waited without success.
func (r *Reader) StartupSpent() time.Duration { return time.Duration(r.startupSpent.Load()) }

// SetStartupSpent sets what StartupSpent returns.
func (r *Reader) SetStartupSpent(d time.Duration) { r.startupSpent.Store(int64(d)) }

// NextStep gives the next protection the rest of Limits.Total, and at least Limits.Step. If the
// previous startup timed out at this step, it gives only Limits.Step. It returns b.
func (b *Budget) NextStep(timedOutBefore bool) *Budget {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.limit = b.spent + b.reader.Limits.Step
	if !timedOutBefore {
		b.limit = max(b.limit, b.reader.Limits.Total)
	}
	return b
}

// Spent returns how long protections have been failing.
func (b *Budget) Spent() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.spent
}

// Left returns how much longer a protection may fail. It is negative once the budget is exceeded.
func (b *Budget) Left() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.limit - b.spent
}

// Charge is called after each failure, and reports whether the budget is exceeded. It charges the time since
// the caller's previous failure, which it keeps in last. Before the first failure, last is zero.
func (b *Budget) Charge(last *time.Time) (exceeded bool) {
	serving := b.reader.Serving()
	b.mu.Lock()
	defer b.mu.Unlock()
	now, from := time.Now(), *last
	if from.Before(b.chargedTo) {
		from = b.chargedTo
	}
	switch {
	case !serving:
		b.spent = 0
	case b.reader.Timeout.GrewSince(*last): // the client's timeout was too short, which is no fault of the protection
	case !last.IsZero():
		b.spent += now.Sub(from)
	}
	*last, b.chargedTo = now, now
	return b.spent > b.limit
}

// MetadataGrace is how long a broker is not believed that reports a partition as unknown or as too short.
// A new topic takes time to reach all brokers, a broker that has just started knows no topic, and a
// new leader waits for its followers.
const MetadataGrace = 5 * time.Second

// Grace is a period that starts with the first call of Within.
type Grace struct{ start time.Time }

// Within reports whether less than d has passed since the first call.
func (g *Grace) Within(d time.Duration) bool {
	if g.start.IsZero() {
		g.start = time.Now()
	}
	return time.Since(g.start) < d
}
