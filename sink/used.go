package sink

import (
	"context"
	"fmt"
)

// UsedTopics returns the topics in which OffsetsSince may find records. Unlike OffsetsSince it asks once and waits for no
// partition: a topic that gives no answer counts as used. It refuses to ask about more partitions than fit in one request.
func (k *Kafka) UsedTopics(ctx context.Context, s Since) (map[string]bool, error) {
	defer k.disconnect()
	cluster, err := k.metadata(ctx, nil)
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
				partitions = append(partitions, Partition{topic.Name, p.PartitionIndex})
			}
		}
	}
	if len(partitions) > maxPartitionsPerRequest {
		return nil, fmt.Errorf("the topics have more than %d partitions", maxPartitionsPerRequest)
	}
	var first, last, recent map[Partition]offset
	if s.All || s.Records > 0 {
		first, last, err = k.listBounds(ctx, partitions)
	} else {
		recent, err = k.listOffsets(ctx, partitions, max(s.Time.UnixMilli(), 0))
	}
	if err != nil {
		return nil, err
	}
	for p, end := range last {
		if end.err != nil || end.at != first[p].at {
			used[p.Topic] = true
		}
	}
	for p, o := range recent {
		if o.err != nil || o.at >= 0 {
			used[p.Topic] = true
		}
	}
	return used, nil
}
