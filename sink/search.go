package sink

import (
	"context"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
)

// Search is a list of records to look for in Kafka, by their topic, key, value and headers.
type Search struct{ search *dedup.Search }

// NewSearch makes a Search for at most limit records.
func NewSearch(limit int) *Search { return &Search{dedup.NewSearch(limit, codec.SchemaIDs{})} }

// Add is for a record that is to be looked for. It is false when there are too many.
func (s *Search) Add(r *Record) bool { return s.search.Add(r.content(), false) }

// Len is the number of records that are looked for.
func (s *Search) Len() int { return s.search.Len() }

// Find counts which of the records are in their topics, where a relay has written them
// since that time by the records' timestamps. It is the last call for s. When ctx ends, or
// a partition cannot be read, all is false, and there may be more.
func (k *Kafka) Find(ctx context.Context, s *Search, since time.Time) (found int, all bool) {
	defer k.disconnect()
	return k.dedup.Find(ctx, s.search, since)
}

// ErrHidden is what Kafka says of a topic that is Hidden.
var ErrHidden error = kafka.TopicAuthorizationFailed

// TopicInfo is what has to be known before records are published again to a topic.
type TopicInfo struct {
	Exists bool
	// Hidden says that the principal may not describe the topic. Kafka does not tell then whether it exists.
	Hidden    bool
	Empty     bool
	Compacted bool
	// Keeps is how old records become before the topic removes them; zero: that does not tell. Bounded says that it removes
	// the oldest of too many.
	Keeps   time.Duration
	Bounded bool
	// Tombstones is how long a compacted topic keeps records without a value.
	Tombstones time.Duration
	// Unknown says why nothing tells Compacted, and what the topic keeps; nil: it is known.
	Unknown error
}

// DescribeTopics gives the TopicInfo of topics.
func (k *Kafka) DescribeTopics(ctx context.Context, topics []string) (map[string]TopicInfo, error) {
	defer k.disconnect()
	infos, err := k.dedup.DescribeTopics(ctx, topics)
	if err != nil {
		return nil, exportSkipped(err)
	}
	exported := make(map[string]TopicInfo, len(infos))
	for name, info := range infos {
		exported[name] = TopicInfo(info)
	}
	return exported, nil
}
