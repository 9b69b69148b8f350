package sink

import (
	"context"
	"slices"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/kafka/client"
)

// A start doubts for long that a topic is deleted, see dedup.MetadataGrace. The next start gives that topic only the time of one that
// was made a moment ago. Its offsets stay in the checkpoint: they tell what it lacks when it comes back.

// UnknownTopics gives those of the topics that do not exist. It is for commands, whose principal may have fewer rights than
// the relay's: a topic that we may not describe is not among them.
func (k *Kafka) UnknownTopics(ctx context.Context, names []string) (unknown []string, err error) {
	return k.client.UnknownTopics(ctx, names)
}

// noteDeleted notes what a look of the running sink has found: topics that are deleted, and the ends of others. The mutex is held.
func (k *Kafka) noteDeleted(topics []string, ends map[client.Partition]client.Bounds) {
	for p := range ends {
		k.notDeleted(p.Topic)
	}
	for _, name := range topics {
		if i, was := slices.BinarySearch(k.deleted, name); !was {
			k.limiter.log("deleted", zap.WarnLevel, "a topic that had records is deleted, or walpost's principal has no right to it any more", zap.String("topic", name))
			k.deleted = slices.Insert(slices.Clone(k.deleted), i, name)
		}
	}
}

// notDeleted notes that a topic is there: it may get records, which the next start has to wait for. The mutex is held.
func (k *Kafka) notDeleted(name string) {
	if i, was := slices.BinarySearch(k.deleted, name); was {
		k.deleted = slices.Concat(k.deleted[:i], k.deleted[i+1:])
	}
}

// missing is Status.Missing. The mutex is held.
func (k *Kafka) missing() []string {
	names := slices.Clone(k.deleted)
	for _, t := range k.topics {
		if t.unknown && len(t.lanes) > 0 { // an invented topic has no lanes
			names = append(names, t.name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// needed says whether a missing topic has to be made now. An operator may have deleted one on purpose: it is made again
// only for a record, in memory or in quarantine.
func (t *topic) needed() bool {
	return len(t.lanes) == 0 || t.hold != nil || t.waits() ||
		slices.ContainsFunc(t.lanes, func(l *lane) bool { return l.aside || l.leader < 0 || l.doubt != nil })
}
