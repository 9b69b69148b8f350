package sink

import (
	"slices"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/kafka/client"
)

// A start doubts for long that a topic is deleted, see dedup.MetadataGrace. The next start gives that topic only the time of one that
// was made a moment ago. Its offsets stay in the checkpoint: they tell what it lacks when it comes back.

// updateDeleted adds the topics that a check found deleted, and removes those with ends. The mutex is held.
func (d *lossDetector) updateDeleted(topics []string, ends map[client.Partition]client.Bounds) {
	for p := range ends {
		d.onTopicFound(p.Topic)
	}
	for _, name := range topics {
		if i, was := slices.BinarySearch(d.deleted, name); !was {
			d.limiter.log("deleted", zap.WarnLevel, "a topic that had records was deleted, or walpost's principal has lost its ACLs on it", zap.String("topic", name))
			d.deleted = slices.Insert(slices.Clone(d.deleted), i, name)
		}
	}
}

// onTopicFound records that a topic exists. It may get records, so the next start has to wait for it. The mutex is held.
func (d *lossDetector) onTopicFound(name string) {
	if i, was := slices.BinarySearch(d.deleted, name); was {
		d.deleted = slices.Concat(d.deleted[:i], d.deleted[i+1:])
	}
}

// missingTopics returns Status.Missing. The mutex is held.
func (d *lossDetector) missingTopics() []string {
	names := slices.Clone(d.deleted)
	for _, t := range d.topics {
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
