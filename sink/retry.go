package sink

import (
	"context"
	"time"

	"github.com/walpost/walpost/internal/base/retry"
)

// retryQueue holds the lanes that back off after a failure. The sink's mutex guards it.
type retryQueue struct {
	lanes []*lane
	wake  chan struct{} // tells retryLoop that a due time has changed
}

// delay takes a lane out of service for d.
func (q *retryQueue) delay(l *lane, d time.Duration) {
	l.state = delayed
	l.due = time.Now().Add(d)
	q.lanes = append(q.lanes, l)
	signal(q.wake)
}

// expedite makes a topic's lanes due at once if they wait for a reason that is resolved, as when one
// partition has shown that an ACL was granted.
func (q *retryQueue) expedite(t *topic, reason string) {
	for _, l := range t.lanes {
		if l.state == delayed && l.hold != nil && l.hold.Reason == reason {
			l.due = time.Now()
		}
	}
	signal(q.wake)
}

// takeDue removes the lanes that are due, and makes them idle. next is the earliest due time of the
// others, or latest if that is earlier.
func (q *retryQueue) takeDue(now, latest time.Time) (due []*lane, next time.Time) {
	next = latest
	keep := q.lanes[:0]
	for _, l := range q.lanes {
		switch {
		case l.state != delayed: // taken out meanwhile
		case l.due.After(now):
			keep = append(keep, l)
			if l.due.Before(next) {
				next = l.due
			}
		default:
			l.state = idle
			due = append(due, l)
		}
	}
	clear(q.lanes[len(keep):])
	q.lanes = keep
	return due, next
}

// retryLoop offers delayed lanes again when they are due.
func (k *Kafka) retryLoop(ctx context.Context) error {
	timer := time.NewTimer(runsEvery)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-k.retries.wake:
		case <-timer.C:
		}
		now := time.Now()
		k.freezes.noteRunning()
		k.mu.Lock()
		again, next := k.retries.takeDue(now, now.Add(runsEvery))
		for _, l := range again {
			k.offer(l) // may delay it again
		}
		k.mu.Unlock()
		timer.Reset(time.Until(next))
	}
}

// attemptOnSignal calls attempt at each token in work, and again after about pause if it asks for that. It returns nil
// when ctx ends.
func attemptOnSignal(ctx context.Context, work <-chan struct{}, pause time.Duration, attempt func(context.Context) (again bool)) error {
	var again <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-work:
		case <-again:
		}
		if again = nil; attempt(ctx) {
			again = time.After(retry.Jittered(pause))
		}
	}
}
