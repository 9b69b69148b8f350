package outbox

import (
	"context"
	"fmt"
)

// maxCrashes is how many recorded attempts of an event may crash the process before the event is parked.
const maxCrashes = 3

// wherePartition selects a partition's row of consumer_starts.
const wherePartition = ` where consumer = $1 and topic = $2 and partition = $3`

// crashGuard finds the event of a partition that crashes the process. It records the attempts of suspected events
// in consumer_starts before they begin, and removes the record when they return.
type crashGuard interface {
	// enter precedes an attempt. The caller releases the entry's pass, also after an error.
	enter(ctx context.Context, m *Message) (guardEntry, error)
	// leave follows an attempt that returned.
	leave(ctx context.Context, m *Message, e guardEntry, finished bool) error
	// recordFailure stores when the event first failed, for the command "walpost locate". It ignores its own errors.
	recordFailure(ctx context.Context, m *Message)
}

// guardEntry is a crash guard's decision about one attempt.
type guardEntry struct {
	recorded bool
	crashes  int // if not 0, the event is to be parked
	pass     gatePass
}

// needsUpdate reports whether leave changes the record. An event that is still to be parked keeps its count.
func (e guardEntry) needsUpdate(finished bool) bool {
	return e.recorded && (finished || e.crashes == 0)
}

func (c *Consumer) isGuarded(m *Message) bool { return c.opt.CrashGuard && m.Topic != "" }

// guardOf returns the guard of the message's partition, or nil if it needs none.
func (c *Consumer) guardOf(ctx context.Context, m *Message) (crashGuard, error) {
	if !c.isGuarded(m) {
		return nil, nil
	}
	if !c.opt.Concurrent {
		return c.serialGuardOf(ctx, m)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if guard := c.workerGuards[topicPartition{m.Topic, m.Partition}]; guard != nil {
		return guard, nil
	}
	return nil, nil // the partition is not open, so the message does not come from the Kafka loop
}

// wouldRunHandler reports whether the message is next to be applied. It changes nothing.
func (c *Consumer) wouldRunHandler(ctx context.Context, m *Message) (bool, error) {
	ms := []Message{*m}
	if c.peekRepeats(ctx, ms) != nil {
		return false, nil
	}
	tx, claims, err := c.beginAndClaim(ctx, ms)
	if err != nil {
		return false, missing("process "+m.String(), err)
	}
	tx.rollback(ctx)
	return claims[0].verdict == isNext, nil
}

func crashError(crashes int) error {
	return fmt.Errorf("the process ended in this event %d times", crashes)
}
