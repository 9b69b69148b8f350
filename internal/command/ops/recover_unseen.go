package ops

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/observe/health"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/sink"
)

// A relay notes what a partition has lost only when that has a leader again, and up to a minute later. Until then there is no
// gap, and that proves nothing.

const NotKnownYet = "it is not known yet whether events are missing in Kafka: "

// unseen is an error while a partition that was written does not show that it has its records.
func (r *recovering) unseen(ctx context.Context) error {
	if r.Config.Sink != config.SinkKafka {
		return nil
	}
	left, err := r.Checkpoint(ctx)
	if err != nil || left == nil {
		return err
	}
	had := HadRecords(left)
	if len(had) == 0 {
		return nil
	}
	if deleted, _ := checkpoint.ReadDeletedTopics(ctx, r.Conn, r.Config.Postgres.Slot); len(deleted) > 0 {
		return &problem.Error{Code: cli.Findings, Err: ProblemsOf(health.DeletedTopics(deleted))}
	}
	if len(r.Config.Kafka.Brokers) == 0 {
		r.Note("Kafka is not asked whether all partitions have their records: kafka.brokers is not set")
		return r.unavailable(ctx)
	}
	kafka, err := r.KafkaReader()
	if err != nil {
		return err
	}
	lost, err := LostTopic(ctx, kafka, had, left.TopicIDs)
	if e, ok := errors.AsType[*sink.DeliveryError](err); ok {
		return &problem.Error{Code: cli.Findings, Err: errors.New(NotKnownYet + e.Error()), HintText: e.Hint()}
	}
	if err != nil {
		return &problem.Error{
			Code: cli.Failure, Err: fmt.Errorf(NotKnownYet+"no gap is noted, and Kafka has not answered here: %w", err),
			HintText: `check kafka.brokers and the login, and run this again; "walpost status" says how the relay is`,
		}
	}
	if lost != "" {
		return &problem.Error{
			Code: cli.Findings, Err: fmt.Errorf("topic %q lacks records that it had, and no relay has noted that as a gap yet", lost),
			HintText: `run this again in a minute; if it says the same, start or restart "walpost run" first, and check that kafka.brokers here names the relay's cluster`,
		}
	}
	return nil
}

// LostTopic names a topic that lacks records which it had; empty: none does. Such a topic has a partition that ends too early, or
// it was made anew, and has another id than it had. LostTopic asks for a limited time, and closes the connections.
func LostTopic(ctx context.Context, kafka *sink.Kafka, had map[sink.Partition]int64, hadIDs map[string]string) (string, error) {
	defer kafka.CloseIdle()
	ctx, cancel := context.WithTimeout(ctx, PublishPatience)
	defer cancel()
	short, err := kafka.Lacks(ctx, had)
	if err != nil {
		return "", err
	}
	if short != nil {
		return short.Topic, nil
	}
	ids, err := kafka.TopicIDs(ctx, TopicsOf(had))
	if recreated := continuity.RecreatedTopics(hadIDs, ids); len(recreated) > 0 {
		return recreated[0], nil
	}
	return "", err
}

func TopicsOf(partitions map[sink.Partition]int64) []string {
	topics := make(map[string]bool)
	for p := range partitions {
		topics[p.Topic] = true
	}
	return slices.Sorted(maps.Keys(topics))
}

// HadRecords are the partitions that had records, with the offsets up to which they had.
func HadRecords(left *checkpoint.Checkpoint) map[sink.Partition]int64 {
	had := make(map[sink.Partition]int64)
	for p, offset := range left.Offsets {
		if offset > 0 {
			had[sink.Partition(p)] = offset
		}
	}
	return had
}

// unavailable is an error while events wait in quarantine for a partition that takes nothing.
func (r *recovering) unavailable(ctx context.Context) error {
	q, err := r.Quarantine(ctx)
	if err != nil {
		return err
	}
	for _, reason := range q.Reasons {
		if reason.Reason == sink.Unavailable {
			return &problem.Error{Code: cli.Findings, Err: errors.New(NotKnownYet + health.Meaning(&reason)), HintText: `"walpost status" says what brings the partition back; then run this again`}
		}
	}
	return nil
}

// PublishPatience is how long a command that publishes waits for an answer of Kafka.
const PublishPatience = 10 * time.Second
