package quarantine

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
)

// Census counts what is in quarantine. It outlives the terms, so that status stays known between them.
// The zero value is ready to use.
type Census struct {
	exists    atomic.Bool
	tableRead atomic.Bool // see Keeper.ExpectTableRows

	mu       sync.Mutex
	summary  checkpoint.QuarantineSummary
	readAt   time.Time
	nextRead time.Time
	events   int64 // stored since readAt
	bytes    int64
	unasked  unasked // stored since readAt
}

// Snapshot returns the latest summary, or nil if there is no quarantine.
func (c *Census) Snapshot() *checkpoint.QuarantineSummary {
	if !c.exists.Load() {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.summary
	return &s
}

// LogLeft warns about the events that an exiting relay leaves in quarantine.
func (c *Census) LogLeft(log *zap.Logger) {
	if !c.exists.Load() {
		return
	}
	c.mu.Lock()
	left := c.summary.Events + c.events
	c.mu.Unlock()
	if left > 0 {
		log.Warn("events remain in quarantine; another tool that takes over the slot will not publish them", zap.Int64("events", left),
			zap.Stringer("hint", problem.Do("%q shows them; %q publishes them without a relay", walpost.QuarantineList, walpost.RetryAllOffline)))
	}
}

// look refreshes the summary when that is due. The query counts every event, so a slow one runs less often.
func (q *Keeper) look(ctx context.Context, broken bool) error {
	began := q.now()
	q.mu.Lock()
	empty := q.summary.Events+q.events == 0
	wanted := broken || began.Sub(q.readAt) >= emptyInterval || !empty && !began.Before(q.nextRead)
	q.mu.Unlock()
	if !wanted {
		return nil
	}
	behind, err := q.count(ctx)
	if err == nil && (broken || behind > 0) {
		err = callStore(ctx, q.opt.Store.Orphans)
		q.mu.Lock()
		q.nextRead = q.now().Add(readAgainIn(q.now().Sub(began)))
		q.mu.Unlock()
	}
	return err
}

func readAgainIn(took time.Duration) time.Duration { return max(Interval, 20*took) }

// count reads the summary without changing the quarantine. It returns how many events are blocked by others.
func (q *Keeper) count(ctx context.Context) (behind int64, err error) {
	began := q.now()
	q.mu.Lock()
	kept, messages := q.events, q.unasked
	q.mu.Unlock()
	var summary *checkpoint.QuarantineSummary
	err = callStore(ctx, func(ctx context.Context) (err error) {
		summary, err = q.opt.Store.Quarantine(ctx)
		return err
	})
	q.mu.Lock()
	defer q.mu.Unlock()
	if err != nil {
		q.readAt = time.Time{} // the next look tries again
		return 0, err
	}
	if n := rowsMissing(summary); n > rowsMissing(&q.summary) { // the store finds that out during a release, and tells no caller
		q.log.Warn("events in quarantine have lost their payloads", zap.Int64("events", n), zap.String("reason", checkpoint.RowMissing),
			zap.Error(checkpoint.ErrRowMissing), zap.Stringer("hint", checkpoint.ErrRowMissing.Remedy()))
	}
	q.summary, q.readAt = *summary, q.now()
	q.nextRead = q.readAt.Add(readAgainIn(q.readAt.Sub(began)))
	q.events -= kept
	q.bytes = 0
	q.unasked.events -= messages.events
	q.unasked.bytes -= messages.bytes
	return summary.Behind, nil
}

// rowsMissing counts the events stored by reference whose rows were deleted.
func rowsMissing(s *checkpoint.QuarantineSummary) (events int64) {
	for _, r := range s.Reasons {
		if r.Reason == checkpoint.RowMissing {
			events += r.Events
		}
	}
	return events
}

// topicReasons returns why whole topics wait.
func (q *Keeper) topicReasons() map[string]string {
	q.mu.Lock()
	defer q.mu.Unlock()
	reasons := make(map[string]string)
	for _, r := range q.summary.Reasons {
		if r.WholeTopic {
			reasons[r.Topic] = r.Reason
		}
	}
	return reasons
}
