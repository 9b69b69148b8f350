package outbox

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/google/uuid"
)

const (
	// reserveOffsets is how far workerState.BegunBelow is raised at once. A larger step saves
	// writes, but makes more events run alone after a crash.
	reserveOffsets = 500
	// maxFailingNotes bounds the failing events of a partition that are stored.
	maxFailingNotes = 100
	// failuresToAcquit is after how many errors of its handler an event is no longer suspected.
	failuresToAcquit = 2
)

const writeWorkersSQL = `insert into {schema}consumer_starts (consumer, topic, partition, start_offset, log_offset, tries, workers)
values ($1, $2, $3, -1, -1, 0, $4::text::jsonb)
on conflict (consumer, topic, partition) do update set workers = excluded.workers, updated_at = now()`

// workerState is the stored format of consumer_starts.workers.
type workerState struct {
	// BegunBelow is above the offset of every event whose handler may be running. ClosePartition resets it.
	BegunBelow int64                   `json:"begun_below"`
	Events     map[uuid.UUID]eventNote `json:"events,omitempty"`
}

// eventNote is what the next process has to know about an unfinished event.
type eventNote struct {
	Offset       int64     `json:"offset"`
	Attempts     int       `json:"attempts,omitzero"` // those that have not returned
	FailingSince time.Time `json:"failing_since,omitzero"`
}

// workerGuard is the crash guard of a partition whose aggregates run concurrently. If the previous owner did not
// close the partition, every event that it may have begun is suspected, however far that is from the group's offset.
type workerGuard struct {
	consumer     *Consumer
	key          topicPartition
	suspectBelow int64

	mu     sync.Mutex // held while the state is written
	state  workerState
	closed bool
}

// newWorkerGuard returns the guard of a partition with this stored state and end offset.
func newWorkerGuard(c *Consumer, key topicPartition, stored string, end int64) (*workerGuard, error) {
	g := &workerGuard{consumer: c, key: key, state: workerState{Events: map[uuid.UUID]eventNote{}}}
	if err := json.Unmarshal([]byte(stored), &g.state); err != nil {
		return nil, fmt.Errorf("read consumer_starts.workers of %s/%d: %w", key.topic, key.partition, err)
	}
	g.state.BegunBelow = min(g.state.BegunBelow, end)
	g.suspectBelow = g.state.BegunBelow
	return g, nil
}

func (g *workerGuard) enter(ctx context.Context, m *Message) (e guardEntry, err error) {
	if err := g.reserve(ctx, m.Offset); err != nil {
		return e, err
	}
	suspected, err := g.isSuspected(ctx, m)
	if err != nil {
		return e, err
	}
	if e.pass, err = g.consumer.gate.enter(ctx, suspected); err != nil || !suspected {
		return e, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	e.recorded = true
	crashes := g.state.Events[m.ID].Attempts
	if crashes >= maxCrashes {
		e.crashes = crashes
		return e, nil
	}
	e.pass.extend(crashes)
	g.addAttempts(m, 1)
	if err = g.save(ctx); err != nil {
		g.addAttempts(m, -1) // the handler will not run
	}
	return e, err
}

// reserve makes sure that the stored BegunBelow is above the offset.
func (g *workerGuard) reserve(ctx context.Context, offset int64) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	stored := g.state.BegunBelow
	if offset < stored {
		return nil
	}
	g.state.BegunBelow = offset + reserveOffsets
	err := g.save(ctx)
	if err != nil {
		g.state.BegunBelow = stored
	}
	return err
}

// isSuspected reports whether the event may have crashed the previous owner, and its handler would run now.
// After a blocked aggregate most events are duplicates, which need not run alone.
func (g *workerGuard) isSuspected(ctx context.Context, m *Message) (bool, error) {
	if f := g.consumer.failures.get(m.ID); m.Offset >= g.suspectBelow || f.attempts+f.outages >= failuresToAcquit {
		return false, nil
	}
	return g.consumer.wouldRunHandler(ctx, m)
}

func (g *workerGuard) leave(ctx context.Context, m *Message, e guardEntry, finished bool) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if finished {
		delete(g.state.Events, m.ID)
	}
	if !e.needsUpdate(finished) {
		return nil
	}
	g.addAttempts(m, -1)
	ctx, cancel := cleanupContext(ctx)
	defer cancel()
	return g.save(ctx)
}

func (g *workerGuard) recordFailure(ctx context.Context, m *Message) {
	c := g.consumer
	g.mu.Lock()
	defer g.mu.Unlock()
	note := g.state.Events[m.ID]
	if note.FailingSince.IsZero() && len(g.state.Events) < maxFailingNotes {
		note.Offset = m.Offset
		note.FailingSince = c.failures.get(m.ID).since
		g.state.Events[m.ID] = note
		_ = g.save(ctx) // the next write includes the note
	}
}

// close records that no handler is running. Unfinished events, from next on, stay suspected if they were.
func (g *workerGuard) close(ctx context.Context, next int64) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.state.BegunBelow = 0
	if next < g.suspectBelow {
		g.state.BegunBelow = g.suspectBelow
	}
	maps.DeleteFunc(g.state.Events, func(_ uuid.UUID, note eventNote) bool { return note.Offset < next })
	err := g.save(ctx)
	g.closed = true
	return err
}

// addAttempts changes an event's count, and drops an empty note. The caller holds the lock.
func (g *workerGuard) addAttempts(m *Message, n int) {
	note := g.state.Events[m.ID]
	note.Offset = m.Offset
	note.Attempts = max(note.Attempts+n, 0)
	g.state.Events[m.ID] = note
	if note.Attempts == 0 && note.FailingSince.IsZero() {
		delete(g.state.Events, m.ID)
	}
}

// save writes the state, unless the row belongs to the partition's next owner. The caller holds the lock.
func (g *workerGuard) save(ctx context.Context) error {
	if g.closed {
		return nil
	}
	state, err := json.Marshal(g.state)
	if err != nil {
		return err
	}
	return g.consumer.exec(ctx, "record an attempt", writeWorkersSQL, g.consumer.opt.Name, g.key.topic, g.key.partition, string(state))
}
