package outbox

import (
	"context"
	"fmt"
)

const writeLateSQL = `update {schema}consumer_starts set began_late = $4` + wherePartition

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

// needsFirstVersion reports whether the message would wait for a version 1 that the group may never read,
// although the application has not chosen that.
func (c *Consumer) needsFirstVersion(m *Message, cl *claim) bool {
	return cl.verdict == isGap && cl.position == nil && c.firstVersionUnset && valueOrZero(c.storedLate(topicPartition{m.Topic, m.Partition}))
}

func firstVersionError(m *Message) error {
	return &Error{
		Text: fmt.Sprintf("%s: the group began this partition above offset 0, so the aggregate's version 1 may never arrive", m),
		HintText: "set FirstVersion to outbox.FirstAny to begin each aggregate at the first version that arrives, " +
			"or to outbox.FirstOne to park its events until version 1 arrives",
		Kind: ErrGap,
	}
}
