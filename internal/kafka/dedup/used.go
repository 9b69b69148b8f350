package dedup

import (
	"context"
	"fmt"

	"github.com/walpost/walpost/internal/kafka/client"
)

// UsedTopics returns the topics in which OffsetsSince may find records. Unlike OffsetsSince it asks once and waits for no
// partition: a topic that gives no answer counts as used. It refuses to ask about more partitions than fit in one request.
func (r *Reader) UsedTopics(ctx context.Context, s Since) (map[string]bool, error) {
	cluster, err := r.Metadata(ctx, nil)
	if err != nil {
		return nil, err
	}
	used := make(map[string]bool)
	var partitions []Partition
	for i := range cluster.Topics {
		switch topic := &cluster.Topics[i]; {
		case topic.IsInternal || !s.Topics(topic.Name):
		case topic.ErrorCode != 0:
			used[topic.Name] = true
		default:
			for _, p := range topic.Partitions {
				partitions = append(partitions, Partition{Topic: topic.Name, Number: p.PartitionIndex})
			}
		}
	}
	if len(partitions) > client.PartitionsPerRequest {
		return nil, fmt.Errorf("the topics have more than %d partitions", client.PartitionsPerRequest)
	}
	var first, last, recent map[Partition]client.Offset
	if s.All || s.Records > 0 {
		first, last, err = r.ListBounds(ctx, partitions)
	} else {
		recent, err = r.ListOffsets(ctx, partitions, max(s.Time.UnixMilli(), 0))
	}
	if err != nil {
		return nil, err
	}
	for p, end := range last {
		if end.Err != nil || end.At != first[p].At || s.Expired && end.At > 0 {
			used[p.Topic] = true
		}
	}
	for p, o := range recent {
		if o.Err != nil || o.At >= 0 {
			used[p.Topic] = true
		}
	}
	return used, nil
}
