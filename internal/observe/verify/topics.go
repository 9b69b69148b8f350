package verify

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/dedup"
)

// spans describes the partitions that a scan has read.
type spans map[dedup.Partition]*dedup.Span

// lists reports whether Kafka listed a topic. It omits those that the principal may not describe.
func (s spans) lists(topic string) bool { return s[dedup.Partition{Topic: topic}] != nil }

// topicCache asks Kafka once for the description of each topic.
type topicCache struct {
	kafka Kafka
	info  map[string]dedup.TopicInfo
}

func (c *topicCache) load(ctx context.Context, names []string) error {
	var unseen []string
	for _, name := range names {
		if _, ok := c.info[name]; !ok && name != "" {
			c.info[name] = dedup.TopicInfo{}
			unseen = append(unseen, name)
		}
	}
	if len(unseen) == 0 {
		return nil
	}
	described, err := c.kafka.DescribeTopics(ctx, unseen)
	maps.Copy(c.info, described)
	return err
}

// attach loads the named topics, and gives each row what is then known about its own.
func (c *topicCache) attach(ctx context.Context, names []string, rows []*rowEvidence) error {
	err := c.load(ctx, names)
	for _, e := range rows {
		e.topicInfo = c.info[e.topic]
	}
	return err
}

// shortfall returns the reasons why a scan of the expected topics may lack records written since a time.
func (c *topicCache) shortfall(ctx context.Context, scanned spans, expected []string, since time.Time) (shortfallEvidence, error) {
	if err := c.load(ctx, slices.DeleteFunc(slices.Clone(expected), scanned.lists)); err != nil {
		return shortfallEvidence{}, err
	}
	if i := slices.IndexFunc(expected, func(name string) bool { return c.info[name].Hidden }); i >= 0 {
		return shortfallEvidence{hiddenTopic: expected[i]}, nil
	}
	var names []string
	for p, span := range scanned {
		if span.Cut && (span.First.IsZero() || span.First.After(since)) {
			return shortfallEvidence{maybeRemoved: true}, nil
		}
		names = append(names, p.Topic)
	}
	err := c.load(ctx, names)
	compacted := slices.ContainsFunc(names, func(name string) bool { return c.info[name].Compacted })
	return shortfallEvidence{maybeRemoved: compacted}, err
}

// hiddenTopicError is reported instead of missing events, because a replay would duplicate those that the topic has.
func hiddenTopicError(topic string) error {
	return &problem.Error{
		Text: "cannot determine whether Kafka has the events of topic " + topic + ": this principal may not describe it",
		Fix:  problem.Plain("grant READ, DESCRIBE and DESCRIBE_CONFIGS on the topic to the principal, or log in as one that has them (kafka.sasl)"),
		Err:  dedup.ErrHidden,
	}
}

func unknownRetentionError(topic string, cause error) error {
	return &problem.Error{
		Text: fmt.Sprintf("cannot determine the retention of topic %s, or whether the missing records have expired: %s", topic, cause),
		Fix:  problem.Plain("grant DESCRIBE_CONFIGS on the topic to walpost's principal, or use --from to compare only the period that the topic still retains"),
		Err:  cause,
	}
}
