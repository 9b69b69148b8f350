package quarantine

import (
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/sink"
)

// probeInterval is how often one event is tried for an unavailable partition that has a leader. For one without a
// leader, the cluster's metadata shows when it is back.
const probeInterval = time.Minute

// partitionProbes schedules the entries that wait for unavailable partitions. It belongs to the Releaser.
type partitionProbes struct {
	env
	sink     Sink
	probedAt map[string]time.Time // by topic
	flowing  map[string]bool      // see noteFlowing
}

// scheduleRetries makes all entries of a topic due if a partition is back, and otherwise one at each probeInterval.
func (p *partitionProbes) scheduleRetries(ctx context.Context, topics []string) {
	for _, topic := range topics {
		now := p.now()
		if p.probedAt[topic].IsZero() {
			p.probedAt[topic] = now
		}
		isBack := p.sink.PartitionsBack(topic) || p.flowing[topic]
		delete(p.flowing, topic)
		limit := 0 // all entries
		if !isBack {
			if now.Sub(p.probedAt[topic]) <= probeInterval {
				continue
			}
			p.probedAt[topic] = now
			limit = 1
		}
		if err := continuity.CallStore(ctx, func(ctx context.Context) error { return p.opt.Store.TryAgain(ctx, topic, limit) }); err != nil {
			p.log.Warn("cannot release events from quarantine", zap.String("topic", topic), zap.Error(err))
		}
	}
}

// noteFlowing records that a partition accepted an event that waited for it, so that the topic's other events are
// tried. The sink reports a partition's return only once, and events still on their way into quarantine would
// otherwise be tried one a minute.
func (p *partitionProbes) noteFlowing(rel *release) {
	for i := range rel.entries {
		if e := &rel.entries[i]; e.Reason == sink.Unavailable && !rel.refusedKeys[keyName(e.Topic, e.Key)] {
			p.flowing[e.Topic] = true
		}
	}
}
