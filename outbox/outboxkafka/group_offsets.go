package outboxkafka

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol/offsetcommit"

	"github.com/walpost/walpost/outbox"
)

// groupOffset is a partition's committed offset in Kafka.
type groupOffset struct {
	next   int64 // negative if the group has none
	marked bool  // a runner committed it, and not an operator or another client
}

// commitMark returns the metadata of the runner's commits, which names the consumer whose bookmarks
// follow them. Kafka stores it, and the SQL function open_partition returns the same, so it must not change.
// It is empty if the consumer has no bookmarks.
func (o *Options) commitMark() string {
	if o.Consumer.SharedName {
		return ""
	}
	return "walpost:" + o.Consumer.Name
}

// loadOffsets sets the group's offset in each assignment.
func (m *membership) loadOffsets(ctx context.Context, assignments []*assignment) error {
	offsets, err := m.fetchOffsets(ctx, assignments)
	for a, offset := range offsets {
		a.groupOffset = offset
		a.updateBookmarks(func(b *bookmarks) { b.finished.Next = max(offset.next, 0) })
	}
	return err
}

// recommit commits the group's offsets unchanged, which fails if the coordinator is cut off. It asks Kafka
// for them, because a recreated topic has none, and the member's own would skip that topic's first records.
func (m *membership) recommit(ctx context.Context, assignments ...*assignment) error {
	offsets, err := m.fetchOffsets(ctx, assignments)
	if len(offsets) == 0 {
		return err
	}
	unchanged := map[*assignment]outbox.Bookmark{}
	for a, offset := range offsets {
		unchanged[a] = outbox.Bookmark{Next: offset.next}
	}
	_, err = m.commit(ctx, unchanged)
	return err
}

// fetchOffsets returns the group's offsets of all the assignments, or none and an error.
func (m *membership) fetchOffsets(ctx context.Context, assignments []*assignment) (map[*assignment]groupOffset, error) {
	if len(assignments) == 0 {
		return nil, nil
	}
	o := &m.runner.opt
	request := &kafka.OffsetFetchRequest{GroupID: o.Group, Topics: map[string][]int{}}
	for _, a := range assignments {
		request.Topics[a.topic] = append(request.Topics[a.topic], a.partition)
	}
	ctx, cancel := context.WithTimeout(ctx, o.coordinatorTimeout())
	defer cancel()
	response, err := m.coordinator.OffsetFetch(ctx, request)
	if err == nil {
		err = response.Error
	}
	if err != nil {
		return nil, fmt.Errorf("fetch the group's offsets: %w", err)
	}
	offsets := map[*assignment]groupOffset{}
	for _, a := range assignments {
		partitions := response.Topics[a.topic]
		i := slices.IndexFunc(partitions, func(p kafka.OffsetFetchPartition) bool { return p.Partition == a.partition })
		if i < 0 {
			return nil, fmt.Errorf("the coordinator returned no offset for %s/%d", a.topic, a.partition)
		}
		p := partitions[i]
		if p.Error != nil {
			return nil, fmt.Errorf("fetch the group's offset for %s/%d: %w", a.topic, a.partition, p.Error)
		}
		metadata := strings.TrimSuffix(p.Metadata, "\x00") // confluent-kafka for Python commits a C string's terminator
		offsets[a] = groupOffset{next: p.CommittedOffset, marked: metadata != "" && metadata == o.commitMark()}
	}
	return offsets, nil
}

// commit commits the offsets with the runner's mark. It returns the partitions that Kafka accepted, also after an error.
// It bypasses kafka.Client.OffsetCommit, which claims leader epoch 0 for every offset.
func (m *membership) commit(ctx context.Context, offsets map[*assignment]outbox.Bookmark) (accepted map[string][]int, err error) {
	o := &m.runner.opt
	byTopic := map[string][]offsetcommit.RequestPartition{}
	for a, b := range offsets {
		byTopic[a.topic] = append(byTopic[a.topic], offsetcommit.RequestPartition{
			PartitionIndex: int32(a.partition), CommittedOffset: b.Next, CommittedMetadata: o.commitMark(), CommittedLeaderEpoch: -1,
		})
	}
	request := &offsetcommit.Request{GroupID: o.Group, MemberID: m.memberID, GenerationID: m.generation, RetentionTimeMs: -1}
	for topic, partitions := range byTopic {
		request.Topics = append(request.Topics, offsetcommit.RequestTopic{Name: topic, Partitions: partitions})
	}
	// A commit that was canceled could arrive after the next one.
	response, err := send[*offsetcommit.Response](context.WithoutCancel(ctx), m.coordinator, o.coordinatorTimeout(), request)
	if err != nil {
		return nil, err
	}
	accepted = map[string][]int{}
	for _, topic := range response.Topics {
		for _, p := range topic.Partitions {
			if p.ErrorCode != 0 {
				err = fmt.Errorf("%s/%d: %w", topic.Name, p.PartitionIndex, kafka.Error(p.ErrorCode))
				continue
			}
			accepted[topic.Name] = append(accepted[topic.Name], int(p.PartitionIndex))
		}
	}
	return accepted, err
}
