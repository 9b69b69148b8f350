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
	"github.com/walpost/walpost/internal/relay/continuity"
)

// emptyInterval is how often an empty quarantine is counted. Only this instance can add to it.
const emptyInterval = 30 * time.Second

// Census counts what is in quarantine. It outlives the terms, so that status stays known between them.
// The zero value is ready to use.
type Census struct {
	exists    atomic.Bool
	tableRead atomic.Bool // see Index.ExpectTableRows

	mu sync.Mutex
	counts
}

// counts are the store's last summary, and the changes since.
type counts struct {
	summary      checkpoint.QuarantineSummary
	readAt       time.Time
	nextRead     time.Time
	added        usage // stored minus published since readAt
	addedUnasked usage // unasked messages stored since readAt
}

func (c counts) total() usage { return c.added.plus(usage{c.summary.Events, c.summary.Bytes}) }

func (c counts) unasked() usage {
	return c.addedUnasked.plus(usage{c.summary.Messages, c.summary.MessageBytes})
}

func (c counts) isStale(now time.Time) bool {
	return now.Sub(c.readAt) >= emptyInterval || c.total().events != 0 && !now.Before(c.nextRead)
}

// usage is a number of events and the size of their values.
type usage struct{ events, bytes int64 }

func (u usage) plus(v usage) usage  { return usage{u.events + v.events, u.bytes + v.bytes} }
func (u usage) minus(v usage) usage { return usage{u.events - v.events, u.bytes - v.bytes} }
func (u *usage) add(size int)       { *u = u.plus(usage{1, int64(size)}) }

// Snapshot returns the latest summary, or nil if there is no quarantine.
func (c *Census) Snapshot() *checkpoint.QuarantineSummary {
	if !c.exists.Load() {
		return nil
	}
	summary := c.current().summary
	return &summary
}

// LogLeft warns about the events that an exiting relay leaves in quarantine.
func (c *Census) LogLeft(log *zap.Logger) {
	if left := c.current().total().events; left > 0 && c.exists.Load() {
		log.Warn("events remain in quarantine; another tool that takes over the slot will not publish them", zap.Int64("events", left),
			zap.Stringer("hint", problem.Do("%q shows them; %q publishes them without a relay", walpost.QuarantineList, walpost.RetryAllOffline)))
	}
}

func (c *Census) current() counts {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.counts
}

// add counts a change of the entries, and the unasked messages among them.
func (c *Census) add(all, unasked usage) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.added = c.added.plus(all)
	c.addedUnasked = c.addedUnasked.plus(unasked)
}

// correctBytes replaces the estimated size by the one that the store has measured.
func (c *Census) correctBytes(measured int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.summary.Bytes = measured
	c.added.bytes = 0
}

// setEmpty stands for a read that finds no event. Nothing may be added meanwhile.
func (c *Census) setEmpty(now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.counts = counts{readAt: now}
}

// invalidate makes the next refresh read the summary.
func (c *Census) invalidate() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readAt = time.Time{}
}

// censusReader updates a Census from the store.
type censusReader struct {
	env
	*Census
}

// refresh reads the summary if it is stale or a release was interrupted. It then has the store clean up after that
// release, and schedule the entries that nothing blocks any more.
func (c censusReader) refresh(ctx context.Context, interrupted bool) error {
	began := c.now()
	if !interrupted && !c.current().isStale(began) {
		return nil
	}
	blocked, err := c.read(ctx)
	if err == nil && (interrupted || blocked > 0) {
		err = continuity.CallStore(ctx, c.opt.Store.Orphans)
		c.mu.Lock()
		c.nextRead = c.now().Add(readAgainIn(c.now().Sub(began)))
		c.mu.Unlock()
	}
	return err
}

// readAgainIn returns the pause after a read. The query counts every event, so a slow one runs less often.
func readAgainIn(took time.Duration) time.Duration { return max(Interval, 20*took) }

// read reads the summary without changing the quarantine. It returns how many events are blocked by others.
func (c censusReader) read(ctx context.Context) (blocked int64, err error) {
	began := c.now()
	before := c.current()
	summary, err := continuity.ReadStore(ctx, c.opt.Store.Quarantine)
	if err != nil {
		c.invalidate()
		return 0, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if n := rowsMissing(summary); n > rowsMissing(&c.summary) { // the store detects that during a release, and does not report it
		c.log.Warn("events in quarantine have lost their payloads", zap.Int64("events", n), zap.String("reason", checkpoint.RowMissing),
			zap.Error(checkpoint.ErrRowMissing), zap.Stringer("hint", checkpoint.ErrRowMissing.Remedy()))
	}
	c.summary = *summary
	c.readAt = c.now()
	c.nextRead = c.readAt.Add(readAgainIn(c.readAt.Sub(began)))
	c.added = usage{events: c.added.events - before.added.events}
	c.addedUnasked = c.addedUnasked.minus(before.addedUnasked)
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
