package outbox

import (
	"context"
	"fmt"
)

const (
	writeLateSQL    = `update {schema}consumer_starts set began_late = $4` + wherePartition
	hasPositionsSQL = `select exists (select from {schema}consumer_positions where consumer = $1)`
)

// noteLate remembers a partition's stored Bookmark.Late, which is nil if the tables are older than version 14.
func (c *Consumer) noteLate(key topicPartition, late *bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lateStarts[key] = late
}

// storedLate returns what noteLate has remembered, or nil if the partition was never opened.
func (c *Consumer) storedLate(key topicPartition) *bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lateStarts[key]
}

// saveLate stores a change of Bookmark.Late, if that can be stored.
func (c *Consumer) saveLate(ctx context.Context, tx transaction, b Bookmark) error {
	stored := c.storedLate(topicPartition{b.Topic, b.Partition})
	if stored == nil || *stored == b.Late {
		return nil
	}
	return tx.exec(ctx, c.sql.fill(writeLateSQL), c.opt.Name, b.Topic, b.Partition, b.Late)
}

// isLateWithoutChoice reports whether the group began the message's partition late, and the application has not set FirstVersion.
func (c *Consumer) isLateWithoutChoice(m *Message) bool {
	return c.firstVersionUnset && valueOrZero(c.storedLate(topicPartition{m.Topic, m.Partition}))
}

// needsFirstVersion reports whether the message would wait for a version 1 that the group may never read,
// although the application has not chosen that.
func (c *Consumer) needsFirstVersion(m *Message, cl *claim) bool {
	return cl.verdict == isGap && cl.position == nil && c.isLateWithoutChoice(m)
}

// mayBeFirstLateVersion reports whether checkLateStart has to query the database for the message.
func (c *Consumer) mayBeFirstLateVersion(m *Message) bool {
	return !c.hasPositions.Load() && c.checksVersion(m) && c.isLateWithoutChoice(m)
}

// checkLateStart refuses a late partition's versioned message while the consumer has no position,
// so that the question for FirstVersion comes with its deployment.
func (c *Consumer) checkLateStart(ctx context.Context, tx transaction, m *Message) error {
	var hasPositions bool
	if err := tx.queryRow(ctx, c.sql.fill(hasPositionsSQL), c.opt.Name).Scan(&hasPositions); err != nil {
		return err
	}
	if !hasPositions {
		return firstVersionError(m)
	}
	c.hasPositions.Store(true)
	return nil
}

func firstVersionError(m *Message) error {
	return &Error{
		Text: fmt.Sprintf("%s: the group began this partition above offset 0, so the version 1 of older aggregates may never arrive", m),
		HintText: "set FirstVersion to outbox.FirstAny to begin each aggregate at the first version that arrives, " +
			"or to outbox.FirstOne to park its events until version 1 arrives",
		Kind: ErrGap,
	}
}
