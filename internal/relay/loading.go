package relay

import (
	"context"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/sink"
)

// loading is a checkpoint that is being read, while the stream is opened. That
// needs it before it asks the server where its WAL ends: a checkpoint that is read
// later can be beyond that, and would look like one of another history.
type loading struct {
	stop context.CancelFunc
	done chan struct{}
	c    *checkpoint.Checkpoint
	err  error
}

// loadCheckpoint begins to read. The caller has to call end.
func (p *parts) loadCheckpoint(ctx context.Context) *loading {
	ctx, stop := context.WithCancel(ctx)
	l := &loading{stop: stop, done: make(chan struct{})}
	go func() {
		defer close(l.done)
		if l.c, l.err = p.checkpointer.Load(ctx); l.c != nil && p.kafka != nil {
			p.kafka.LookAhead(topicsOf(l.c))
		}
	}()
	return l
}

// topicsOf are the topics that the predecessor has written. Ours will be the same.
func topicsOf(c *checkpoint.Checkpoint) []string {
	seen := make(map[string]bool)
	var names []string
	for p := range c.Offsets {
		if !seen[p.Topic] && len(names) < sink.MaxLookAhead {
			seen[p.Topic] = true
			names = append(names, p.Topic)
		}
	}
	return names
}

// end gives up what is not read yet.
func (l *loading) end() {
	l.stop()
	<-l.done
}

func (l *loading) checkpoint() (*checkpoint.Checkpoint, error) {
	<-l.done
	return l.c, l.err
}
