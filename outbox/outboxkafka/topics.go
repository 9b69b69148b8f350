package outboxkafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/segmentio/kafka-go"
)

var errTopicsChanged = errors.New("the topics or their partitions have changed")

// awaitTopics waits until at least one topic exists, and sets partitionCounts. Counting
// before the join ensures that every change which the group's leader misses is noticed later.
func (r *Runner) awaitTopics(ctx context.Context) error {
	var reported []string
	for wait := newBackoff(); ; {
		counts, err := r.lookUpPartitions(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if refusal := r.refusal("list partitions", err); refusal != nil {
			return refusal
		}
		if r.noteJoinStep(err) {
			r.log.WarnContext(ctx, "no broker is reachable", errorAttrs(r.explainClosedConnection(err))...)
		}
		missing := slices.DeleteFunc(slices.Clone(r.opt.Topics), func(topic string) bool { return counts[topic] > 0 })
		if err == nil && !slices.Equal(missing, reported) && len(missing) > 0 {
			r.log.WarnContext(ctx, "topics do not exist yet", "topics", missing)
			reported = missing
		}
		if len(counts) > 0 {
			r.partitionCounts = counts
			return nil
		}
		sleep(ctx, wait.next())
	}
}

// lookUpPartitions is countPartitions on a new connection to a listed broker.
func (r *Runner) lookUpPartitions(ctx context.Context) (map[string]int, error) {
	client, closeClient := r.newClient()
	defer closeClient()
	return r.countPartitions(ctx, client)
}

// countPartitions returns the number of partitions of each topic that exists, and notes how many topics do not.
func (r *Runner) countPartitions(ctx context.Context, client *kafka.Client) (map[string]int, error) {
	byTopic, err := listPartitions(ctx, client, r.opt.Topics)
	if err != nil {
		return nil, err
	}
	counts := map[string]int{}
	for topic, partitions := range byTopic {
		counts[topic] = len(partitions)
	}
	r.missingTopics.Store(int64(len(r.opt.Topics) - len(counts)))
	return counts, nil
}

// listPartitions returns the partitions of each topic that exists.
func listPartitions(ctx context.Context, client *kafka.Client, topics []string) (map[string][]kafka.Partition, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	response, err := client.Metadata(ctx, &kafka.MetadataRequest{Topics: topics})
	if err != nil {
		return nil, err
	}
	byTopic := map[string][]kafka.Partition{}
	for _, t := range response.Topics {
		switch {
		case t.Error == nil && len(t.Partitions) > 0:
			byTopic[t.Name] = t.Partitions
		case t.Error != nil && !errors.Is(t.Error, kafka.UnknownTopicOrPartition):
			return nil, fmt.Errorf("topic %q: %w", t.Name, t.Error)
		}
	}
	return byTopic, nil
}

// watchTopics waits until ctx ends or the topics' partitions change, and returns the reason.
func (r *Runner) watchTopics(ctx context.Context, client *kafka.Client) error {
	for sleep(ctx, r.opt.WatchEvery) {
		if r.refreshPartitionCounts(ctx, client) {
			return errTopicsChanged
		}
	}
	return ctx.Err()
}

// refreshPartitionCounts updates partitionCounts if a broker answers quickly, and reports whether they changed.
func (r *Runner) refreshPartitionCounts(ctx context.Context, client *kafka.Client) bool {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	counts, err := r.countPartitions(ctx, client)
	if err != nil || maps.Equal(counts, r.partitionCounts) {
		return false
	}
	r.log.InfoContext(ctx, "topic partition counts changed", "before", r.partitionCounts, "now", counts)
	r.partitionCounts = counts
	return true
}

// existingTopics returns the topics to subscribe to. If an older runner leads the group, it creates a missing one or assigns nothing.
func (r *Runner) existingTopics() []string { return slices.Sorted(maps.Keys(r.partitionCounts)) }
