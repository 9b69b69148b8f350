package sink

import (
	"context"
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/kafka/dedup"
)

// Search is a list of records to look for in Kafka, by their topic, key, value and headers.
type Search struct {
	hasher *dedup.Hasher
	index  *dedup.Index
	topics map[string]bool
	limit  int
}

// NewSearch makes a Search for at most limit records.
func NewSearch(limit int) *Search {
	return &Search{hasher: dedup.NewHasher(), index: dedup.NewIndex(), topics: make(map[string]bool), limit: limit}
}

// Add is for a record that is to be looked for. It is false when there are too many.
func (s *Search) Add(r *Record) bool {
	if s.index.Len() >= s.limit {
		return false
	}
	s.index.Add(s.hasher.Sum(r.content()))
	s.topics[r.Topic] = true
	return true
}

// Len is the number of records that are looked for.
func (s *Search) Len() int { return s.index.Len() }

// Find counts which of the records are in their topics, where a relay has written them
// since that time by the records' timestamps. It is the last call for s. When ctx ends, or
// a partition cannot be read, all is false, and there may be more.
func (k *Kafka) Find(ctx context.Context, s *Search, since time.Time) (found int, all bool) {
	defer k.disconnect()
	t := newTail(k, &Recovery{})
	t.search = s.index
	offsets, err := k.OffsetsSince(ctx, Since{Topics: func(name string) bool { return s.topics[name] }, Time: since})
	if _, some := errors.AsType[*UnreadError](err); err == nil || some {
		err = errors.Join(err, t.read(ctx, offsets))
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.found, err == nil && len(t.broken) == 0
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

// configured takes over a setting of the topic.
func (i *TopicInfo) configured(name, value string) {
	n, err := strconv.ParseInt(value, 10, 64)
	ms := time.Duration(min(n, math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
	switch {
	case name == "cleanup.policy":
		i.Compacted = strings.Contains(value, "compact")
	case err != nil || n < 0:
	case name == "retention.ms":
		i.Keeps = max(ms, time.Millisecond)
	case name == "retention.bytes":
		i.Bounded = true
	case name == "delete.retention.ms":
		i.Tombstones = ms
	}
}

// DescribeTopics gives the TopicInfo of topics.
func (k *Kafka) DescribeTopics(ctx context.Context, topics []string) (map[string]TopicInfo, error) {
	defer k.disconnect()
	infos := make(map[string]TopicInfo, len(topics))
	t := newTail(k, &Recovery{})
	wanted := func(name string) bool { return slices.Contains(topics, name) }
	first, err := k.OffsetsSince(ctx, Since{Topics: wanted})
	if err != nil {
		return nil, err
	}
	ends, err := t.bounds(ctx, first)
	if err != nil {
		return nil, err
	}
	for p, b := range ends {
		i, seen := infos[p.Topic]
		infos[p.Topic] = TopicInfo{Exists: true, Empty: (i.Empty || !seen) && b.First == b.Last}
	}
	request := &kafka.DescribeConfigsRequest{}
	for name := range infos {
		request.Resources = append(request.Resources, kafka.DescribeConfigRequestResource{
			ResourceType: kafka.ResourceTypeTopic, ResourceName: name, ConfigNames: []string{"cleanup.policy", "retention.ms", "retention.bytes", "delete.retention.ms"},
		})
	}
	// The list of all topics leaves out those that the principal may not see. Only a question by name tells that.
	if unlisted := slices.DeleteFunc(slices.Clone(topics), func(name string) bool { return infos[name].Exists }); len(unlisted) > 0 {
		if err := t.again(ctx, func(call context.Context) error {
			cluster, err := k.client.Metadata(call, unlisted)
			if err != nil {
				return err
			}
			for _, topic := range cluster.Topics {
				if kafka.Error(topic.ErrorCode) == kafka.TopicAuthorizationFailed {
					infos[topic.Name] = TopicInfo{Hidden: true}
				}
			}
			return nil
		}); err != nil {
			return nil, err
		}
	}
	if len(request.Resources) == 0 {
		return infos, nil
	}
	var response *kafka.DescribeConfigsResponse
	if err := t.again(ctx, func(call context.Context) (err error) {
		response, err = k.client.API.DescribeConfigs(call, request)
		return err
	}); err != nil {
		return nil, err
	}
	for i := range response.Resources {
		r := &response.Resources[i]
		info := infos[r.ResourceName]
		info.Unknown = r.Error
		if r.Error == nil && len(r.ConfigEntries) == 0 {
			info.Unknown = errors.New("the cluster does not tell its cleanup.policy")
		}
		deletes := false
		for _, e := range r.ConfigEntries {
			info.configured(e.ConfigName, e.ConfigValue)
			deletes = deletes || e.ConfigName == "cleanup.policy" && strings.Contains(e.ConfigValue, "delete")
		}
		if !deletes {
			info.Keeps, info.Bounded = 0, false
		}
		infos[r.ResourceName] = info
	}
	return infos, nil
}
