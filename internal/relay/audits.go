package relay

import (
	"context"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
)

// These chores decide when a check of package audit may run.

// watchTopicIDs compares the topics' ids. It waits while a loss is not durable, because recording it clears the id.
func (c *chores) watchTopicIDs(ctx context.Context) {
	if c.kafka == nil || !c.topicIDs.IsComparisonDue(c.now()) {
		return
	}
	if kafka := c.sink.Status(); !c.current().starting() && !c.checkpointer.LossUnwritten(&kafka) {
		c.topicIDs.Compare(ctx, c.now(), kafka.Cluster)
	}
}

// keepTopicIDs stores the ids of new topics.
func (c *chores) keepTopicIDs(ctx context.Context) {
	if c.kafka != nil && !c.current().starting() && !c.gaps.Unwritten() {
		c.topicIDs.StoreMissing(ctx, c.now(), c.sink.Status().Cluster)
	}
}

// countDeleted counts deleted rows while the relay streams. A gap that is not stored yet must begin with the earlier count.
func (c *chores) countDeleted(ctx context.Context) {
	published := c.publication.current()
	switch {
	case !c.confirmer.OnProvenStream() || c.confirmer.PublicationError() != nil || published == nil:
		c.deletions.Forget()
	case !c.gaps.Unwritten() && c.checkpointer.AdvancedKept(ctx):
		c.deletions.Count(ctx, c.now(), published, min(c.current().tracker.Mark(), c.monitor.Latest().ChangesKnownTo))
	}
}

// lastCount returns the count of a clean stop, or nil.
func (c *chores) lastCount(ctx context.Context) *checkpoint.Deletions {
	ctx, cancel := context.WithTimeout(ctx, patienceAtEnd/2)
	defer cancel()
	published := c.publication.current()
	if c.opt.Source.Polls || published == nil || published.Incomplete || c.gaps.Unwritten() || !c.checkpointer.AdvancedKept(ctx) || c.turnLock.LockContext(ctx) != nil {
		return nil
	}
	defer c.turnLock.Unlock()
	return c.deletions.LastCount(ctx, published)
}

// keepLastCount stores it under the conditions of countDeleted.
func (c *chores) keepLastCount(ctx context.Context, counted *checkpoint.Deletions, mark pglogrepl.LSN) {
	ctx, cancel := context.WithTimeout(ctx, patienceAtEnd/2)
	defer cancel()
	if counted == nil || mark < counted.At || c.monitor.LookBehind(ctx, counted.At) != nil ||
		c.monitor.Latest().ChangesKnownTo < counted.At || c.confirmer.PublicationError() != nil || c.gaps.Unwritten() {
		return
	}
	if err := c.opt.Store.KeepDeleted(ctx, *counted); err != nil {
		c.log.Debug("cannot record the last published rows", zap.Error(err))
	}
}
