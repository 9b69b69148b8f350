package audit

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/continuity"
)

// forgottenTopicsInterval is how often the checkpoint is read while the sink reports a deleted topic.
const forgottenTopicsInterval = 10 * time.Second

// ForgottenTopics holds the deleted topics whose offsets "walpost cleanup --forget-topic" has removed from the checkpoint.
type ForgottenTopics struct {
	Store interface {
		Load(context.Context) (*checkpoint.Checkpoint, error)
	}
	Log *zap.Logger

	names     atomic.Pointer[map[string]bool]
	checkedAt time.Time
}

// Exclude returns the topics that are not forgotten. It is safe for concurrent use.
func (f *ForgottenTopics) Exclude(topics []string) []string {
	names := f.names.Load()
	if names == nil {
		return topics
	}
	return slices.DeleteFunc(slices.Clone(topics), func(topic string) bool { return (*names)[topic] })
}

// Refresh compares the sink's deleted topics with the checkpoint, if that is due.
func (f *ForgottenTopics) Refresh(ctx context.Context, now time.Time, deleted []string) {
	if now.Sub(f.checkedAt) < forgottenTopicsInterval {
		return
	}
	f.checkedAt = now
	if len(deleted) == 0 {
		f.names.Store(nil)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, continuity.StoreTimeout)
	defer cancel()
	stored, err := f.Store.Load(ctx)
	if err != nil || stored == nil {
		f.Log.Debug("cannot check for forgotten topics", zap.Error(err))
		return
	}
	names := make(map[string]bool)
	for _, topic := range deleted {
		names[topic] = true
	}
	for p := range stored.Offsets {
		delete(names, p.Topic)
	}
	f.names.Store(&names)
}
