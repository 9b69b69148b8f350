package outbox

import (
	"context"
	"database/sql"
	"errors"
	"sync"
)

// watchLength is how many messages are recorded after a suspicious start: more than a client fetches at once.
const watchLength = 1000

const (
	readStartSQL  = `select start_offset, log_offset, tries from {schema}consumer_starts` + wherePartition
	writeStartSQL = `insert into {schema}consumer_starts as s (consumer, topic, partition, start_offset, log_offset, tries) values ($1, $2, $3, $4, $5, $6)
on conflict (consumer, topic, partition) do update set start_offset = excluded.start_offset, log_offset = excluded.log_offset, tries = excluded.tries, updated_at = now()`
	markFailingSQL = `update {schema}consumer_starts set failing = $4::uuid, failing_since = case when failing = $4::uuid then failing_since else now() end` +
		wherePartition
)

// serialGuard is the crash guard of a partition whose messages come in order. It records the first message, and then
// costs nothing. It watches further messages if the previous process started at the same offset, or crashed in a recorded one.
type serialGuard struct {
	consumer *Consumer
	start    int64 // the offset of this process's first message
	crashed  bool  // the previous process crashed in a recorded message

	mu       sync.Mutex
	offset   int64 // the last recorded message, or -1
	attempts int   // its attempts that have not returned
	toWatch  int
}

// serialGuardOf returns the partition's guard, which it loads at the first message.
func (c *Consumer) serialGuardOf(ctx context.Context, m *Message) (*serialGuard, error) {
	key := topicPartition{m.Topic, m.Partition}
	c.mu.Lock()
	g := c.serialGuards[key]
	c.mu.Unlock()
	if g != nil {
		return g, nil
	}
	var start, offset int64
	var attempts int
	err := c.queryRow(ctx, "check for an earlier start", readStartSQL, []any{c.opt.Name, m.Topic, m.Partition}, &start, &offset, &attempts)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return nil, err
	}
	g = &serialGuard{consumer: c, start: m.Offset, offset: -1}
	if err == nil && m.Offset <= offset && (start == m.Offset || attempts > 0) {
		g.crashed = attempts > 0
		g.offset = offset
		g.attempts = attempts
		g.toWatch = watchLength
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.serialGuards[key] = g
	return g, nil
}

func (g *serialGuard) isWatching() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.toWatch > 0
}

// isExempt reports whether the watch passes over a message, because its handler will not run. A process
// that starts at a bookmark can read any number of duplicates before the event that crashes it.
func (g *serialGuard) isExempt(ctx context.Context, m *Message) (bool, error) {
	g.mu.Lock()
	isCandidate := g.toWatch > 0 && m.Offset != g.offset // the recorded message's count must be updated
	g.mu.Unlock()
	if !isCandidate {
		return false, nil
	}
	runs, err := g.consumer.wouldRunHandler(ctx, m)
	return !runs, err
}

func (g *serialGuard) enter(ctx context.Context, m *Message) (e guardEntry, err error) {
	exempt, err := g.isExempt(ctx, m)
	if exempt || err != nil {
		return e, err
	}
	if g.crashed && g.isWatching() {
		if e.pass, err = g.consumer.gate.enter(ctx, true); err != nil {
			return e, err
		}
	}
	e.recorded, e.crashes = g.countAttempt(m.Offset)
	if !e.recorded || e.crashes > 0 {
		return e, nil
	}
	if err = g.save(ctx, m); err != nil {
		g.countReturn(false) // the handler will not run
	}
	return e, err
}

func (g *serialGuard) countAttempt(offset int64) (recorded bool, crashes int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	watched := g.toWatch > 0 || g.offset < 0
	g.toWatch = max(g.toWatch-1, 0)
	switch {
	case !watched || offset < g.offset: // an earlier process survived the lower offsets
		return false, 0
	case offset > g.offset:
		g.offset = offset
		g.attempts = 0
	case g.attempts >= maxCrashes:
		return true, g.attempts
	}
	g.attempts++
	return true, 0
}

func (g *serialGuard) countReturn(finished bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.attempts = max(g.attempts-1, 0)
	if finished {
		g.attempts = 0
	}
}

func (g *serialGuard) leave(ctx context.Context, m *Message, e guardEntry, finished bool) error {
	if !e.needsUpdate(finished) {
		return nil
	}
	g.countReturn(finished)
	ctx, cancel := cleanupContext(ctx)
	defer cancel()
	return g.save(ctx, m)
}

func (g *serialGuard) save(ctx context.Context, m *Message) error {
	g.mu.Lock()
	args := []any{g.consumer.opt.Name, m.Topic, m.Partition, g.start, g.offset, g.attempts}
	g.mu.Unlock()
	return g.consumer.exec(ctx, "record a start", writeStartSQL, args...)
}

func (g *serialGuard) recordFailure(ctx context.Context, m *Message) {
	c := g.consumer
	_ = c.exec(ctx, "record a failure", markFailingSQL, c.opt.Name, m.Topic, m.Partition, m.ID.String()) // the next failure tries again
}
