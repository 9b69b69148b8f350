package placement

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/codec"
)

// maxTopics limits how many topics a relay samples.
const maxTopics = 100

// Watcher samples, in the background, the records that a topic had before the relay first wrote to it.
type Watcher struct {
	configured codec.Partitioner
	log        *zap.Logger
	queue      chan earlierRecords
	written    atomic.Bool // see NoteWritten

	mu       sync.Mutex
	queued   map[string]bool
	mismatch error
}

type earlierRecords struct {
	topic string
	ends  map[int32]int64
}

// NewWatcher returns a Watcher for a relay with this partitioner.
func NewWatcher(configured codec.Partitioner, log *zap.Logger) *Watcher {
	return &Watcher{configured: configured, log: log, queue: make(chan earlierRecords, maxTopics), queued: make(map[string]bool)}
}

// Add takes the end offsets of non-empty partitions that the relay has not written to before. It does not block.
func (w *Watcher) Add(ends map[client.Partition]int64) {
	byTopic := make(map[string]map[int32]int64)
	for p, end := range ends {
		if byTopic[p.Topic] == nil {
			byTopic[p.Topic] = make(map[int32]int64)
		}
		byTopic[p.Topic][p.Number] = end
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for topic, ends := range byTopic {
		if !w.queued[topic] && len(w.queued) < maxTopics {
			w.queued[topic] = true
			w.queue <- earlierRecords{topic, ends}
		}
	}
}

// Ignore keeps a topic from being sampled, because the relay chooses the partitions of its records itself.
func (w *Watcher) Ignore(topic string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.queued[topic] = true
}

// Run samples the added topics until ctx ends.
func (w *Watcher) Run(ctx context.Context, c *client.Client) {
	defer c.CloseIdle() // a request may have opened a connection after the sink closed its own
	for {
		select {
		case <-ctx.Done():
			return
		case next := <-w.queue:
			sample, err := Read(ctx, c, w.configured, next.topic, next.ends)
			if err == nil {
				w.report(next.topic, sample)
			} else if ctx.Err() == nil {
				w.log.Info("the partitioner of the topic's existing records was not checked", zap.String("topic", next.topic), zap.Error(err))
			}
		}
	}
}

func (w *Watcher) report(topic string, sample *Sample) {
	err := sample.Mismatch()
	if err == nil {
		return
	}
	w.log.Warn("keys move to other partitions", zap.String("topic", topic), zap.Error(err))
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mismatch == nil && sample.Other() != "" {
		w.mismatch = problem.New(fmt.Sprintf("topic %s, before walpost first wrote to it: %v", topic, err),
			problem.RemedyOf(err).Or("if the move is intended, restart the relay to clear this warning"))
	}
}

// Mismatch describes the first topic that another known partitioner had filled, or returns nil.
func (w *Watcher) Mismatch() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mismatch
}
