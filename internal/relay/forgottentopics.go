package relay

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
)

// forgottenTopicsInterval is how often the checkpoint is read while the sink reports a deleted topic.
const forgottenTopicsInterval = 10 * time.Second

// forgottenTopics holds the deleted topics whose offsets "walpost cleanup --forget-topic" has removed from the checkpoint.
type forgottenTopics struct {
	names     atomic.Pointer[map[string]bool]
	checkedAt time.Time // only the chores use it
}

// exclude returns the topics that are not forgotten.
func (f *forgottenTopics) exclude(topics []string) []string {
	names := f.names.Load()
	if names == nil {
		return topics
	}
	return slices.DeleteFunc(slices.Clone(topics), func(topic string) bool { return (*names)[topic] })
}

// findForgottenTopics compares the sink's deleted topics with the checkpoint.
func (c *chores) findForgottenTopics(ctx context.Context) {
	if c.now().Sub(c.forgotten.checkedAt) < forgottenTopicsInterval {
		return
	}
	c.forgotten.checkedAt = c.now()
	names := make(map[string]bool)
	for _, topic := range c.sink.Status().Deleted {
		names[topic] = true
	}
	if len(names) == 0 {
		c.forgotten.names.Store(nil)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	stored, err := c.opt.Store.Load(ctx)
	if err != nil || stored == nil {
		c.log.Debug("cannot check for forgotten topics", zap.Error(err))
		return
	}
	for p := range stored.Offsets {
		delete(names, p.Topic)
	}
	c.forgotten.names.Store(&names)
}
