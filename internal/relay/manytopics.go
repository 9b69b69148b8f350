package relay

import (
	"slices"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/sink"
)

// The writers of events choose the topics. Each topic with events in quarantine takes some 3 kB of memory: its line in
// the summary, and its hold in the sink. So the quarantine is also full when it has too many topics.
const (
	topicsAtLeast  = 5000
	eventsPerTopic = 20 // of MaxEvents: an operator who raises that makes room for more topics, too
)

func (o *QuarantineOptions) maxTopics() int64 { return max(topicsAtLeast, o.MaxEvents/eventsPerTopic) }

// countedTopics are the topics with events in quarantine. The quarantine's mutex guards them.
type countedTopics struct {
	seen  map[string]uint64 // at which look the topic was last known to have events
	looks uint64            // how many looks at the summary have begun
}

// countsTopic leaves out what says nothing of a writer's choice: a broker that is away may lead partitions of any number of topics.
func countsTopic(topic, reason string) bool { return topic != "" && reason != sink.Unavailable }

func hasCountedTopic(r *sink.Quarantined) bool {
	return r.Scope != sink.Behind && countsTopic(r.Topic, r.Reason)
}

func (c *countedTopics) add(topic string) {
	if c.seen == nil {
		c.seen = make(map[string]uint64)
	}
	c.seen[topic] = c.looks
}

// exceeded gives the number of topics if a list brings another one, and there is no room for it. Else it gives zero.
func (c *countedTopics) exceeded(list []sink.Quarantined, most int64) int {
	another := func(r sink.Quarantined) bool {
		_, known := c.seen[r.Topic]
		return !known && hasCountedTopic(&r)
	}
	if int64(len(c.seen)) < most || !slices.ContainsFunc(list, another) {
		return 0
	}
	return len(c.seen)
}

// update takes over the summary of a look. It gives the topics that have no events any more. A topic that was
// added since the look began stays: the summary may be older.
func (c *countedTopics) update(s *checkpoint.QuarantineSummary, look uint64) (gone []string) {
	for _, topic := range s.Topics {
		c.add(topic)
	}
	for i := range s.Reasons {
		if r := &s.Reasons[i]; countsTopic(r.Topic, r.Reason) {
			c.add(r.Topic)
		}
	}
	for topic, at := range c.seen {
		if at < look {
			delete(c.seen, topic)
			gone = append(gone, topic)
		}
	}
	return gone
}
