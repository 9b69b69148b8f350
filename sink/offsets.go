package sink

import (
	"context"

	"github.com/walpost/walpost/internal/kafka/dedup"
)

// The relay plans a Recovery with these methods. They use the producer's reader, so their failures
// appear in Status, and their waits count against the same budget as the deduplication scan.

// OffsetsSince returns the offsets at which a deduplication scan starts; see [dedup.Reader.OffsetsSince].
func (k *Kafka) OffsetsSince(ctx context.Context, since dedup.Since) (map[Partition]int64, error) {
	defer k.disconnect()
	return k.dedup.OffsetsSince(ctx, since)
}

// UsedTopics returns the topics in which OffsetsSince may find records; see [dedup.Reader.UsedTopics].
func (k *Kafka) UsedTopics(ctx context.Context, since dedup.Since) (map[string]bool, error) {
	defer k.disconnect()
	return k.dedup.UsedTopics(ctx, since)
}

// DescribeTopics reports how long the topics retain records; see [dedup.Reader.DescribeTopics].
func (k *Kafka) DescribeTopics(ctx context.Context, topics []string) (map[string]dedup.TopicInfo, error) {
	defer k.disconnect()
	return k.dedup.DescribeTopics(ctx, topics)
}
