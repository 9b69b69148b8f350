package placement

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/kafka/client"
)

// Bounds of one call of Admit.
const (
	admitTimeout  = 4 * time.Second
	admitParallel = 4
)

// KeepDefaultHint is the hint for a refused topic once the slot has written another, whose keys a new partitioner would move.
var KeepDefaultHint = problem.Do("let the topic's consumers catch up, set kafka.partitioner to murmur2, and restart the relay; this topic's keys then move once")

// NoteWritten records that the slot has written a topic, or is about to.
func (w *Watcher) NoteWritten() { w.written.Store(true) }

// Revise returns a refusal with the hint that is safe at present. A refusal can be older than the slot's first write.
func (w *Watcher) Revise(refusal error) error {
	if !w.written.Load() {
		return refusal
	}
	return &problem.Error{Text: refusal.Error(), Fix: KeepDefaultHint}
}

// Admit implements sink.Admit: it refuses the topics in which another partitioner prevails. A topic that cannot be
// read in time is admitted, and left to Run.
func (w *Watcher) Admit(ctx context.Context, c *client.Client, topics []string) map[string]error {
	ctx, cancel := context.WithTimeout(ctx, admitTimeout)
	defer cancel()
	refused := make(map[string]error)
	var group errgroup.Group
	group.SetLimit(admitParallel)
	for _, topic := range topics {
		group.Go(func() error {
			if sample, err := Read(ctx, c, w.configured, topic, nil); err == nil && sample.Prevailing() != "" {
				w.mu.Lock()
				defer w.mu.Unlock()
				refused[topic] = w.Revise(sample.undecided())
			}
			return nil
		})
	}
	_ = group.Wait() // no goroutine returns an error
	return refused
}

// undecided describes a topic in which another partitioner prevails, with both ways to continue.
func (s *Sample) undecided() error {
	other := s.Prevailing()
	return &problem.Error{
		Text: fmt.Sprintf("its newest records were placed by %s, and kafka.partitioner is not set: the default would move %d of %d sampled keys to another partition",
			other, s.Moving(), s.Keys),
		Fix: problem.Do("set kafka.partitioner to %s, which keeps these keys in their partitions but applies to all topics, announce that change with %q, and restart the relay; "+
			"or let consumers catch up, set it to %s, and restart", other, walpost.MaintenanceStart, s.Configured),
	}
}
