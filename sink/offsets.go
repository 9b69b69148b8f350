package sink

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/segmentio/kafka-go"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/kafka/client"
)

// Since says where in a partition to begin to look for records that another relay or
// tool has written.
type Since struct {
	// Topics are those to look at.
	Topics func(name string) bool
	// Time is when the first of it may have been written, by the records'
	// timestamps.
	Time time.Time
	// Records is for timestamps that do not tell when a record was written: at least so many
	// of each partition's newest are looked at, whatever Time says.
	Records int64
	// All takes the place of both: the partitions from their beginning.
	All bool
}

// UnreadError says which partitions do not tell what they have, while the cluster answers.
type UnreadError struct {
	Partitions []Partition
	text       string
}

func (e *UnreadError) Error() string { return "not known what Kafka has of " + e.text }

// OffsetsSince finds, in every partition of the topics, the first record that is
// as new, or the end where none is. If there are more records than are remembered, it leaves out the oldest. It waits
// for Kafka as long as it takes, but not for single partitions: with an UnreadError it gives the offsets of the others.
func (k *Kafka) OffsetsSince(ctx context.Context, s Since) (map[Partition]int64, error) {
	defer k.disconnect()
	t := newTail(k, &Recovery{MaxIDs: maxIDs})
	t.patience = k.patience()
	k.mu.Lock()
	t.patience.spent = k.startWaited
	k.mu.Unlock()
	t.patience.next(false)
	offsets, err := t.since(ctx, s)
	if err != nil || len(t.broken) == 0 {
		return offsets, err
	}
	k.mu.Lock()
	k.startWaited = t.patience.soFar()
	k.mu.Unlock()
	maps.DeleteFunc(offsets, func(p Partition, _ int64) bool { return t.broken[p] != nil })
	return offsets, &UnreadError{slices.Collect(maps.Keys(t.broken)), t.off()}
}

func (t *tail) since(ctx context.Context, s Since) (map[Partition]int64, error) {
	k := t.k
	var partitions []Partition
	var failed time.Time
	err := t.again(ctx, func(call context.Context) error {
		partitions = nil
		cluster, err := k.client.Metadata(call, nil)
		if err != nil {
			return err
		}
		for i := range cluster.Topics {
			topic := &cluster.Topics[i]
			err := kafka.Error(topic.ErrorCode)
			switch {
			case topic.IsInternal || !s.Topics(topic.Name):
				continue
			case err != 0 && client.Classify(err).Class == client.Passing && !t.patience.over(&failed):
				return fmt.Errorf("%s: %w", topic.Name, err) // to leave it out would be to repeat what is there
			case err != 0:
				k.log.Warn("topic not looked at: what is there may come twice", zap.String("topic", topic.Name), zap.Error(err))
				continue
			}
			for _, p := range topic.Partitions {
				partitions = append(partitions, Partition{topic.Name, p.PartitionIndex})
			}
		}
		return nil
	})
	if err != nil || len(partitions) == 0 {
		return nil, err
	}
	ends, err := t.offsets(ctx, partitions, client.Latest)
	if err != nil {
		return nil, err
	}
	first, err := t.offsets(ctx, partitions, client.Earliest)
	if err != nil {
		return nil, err
	}
	if !s.All {
		since, err := t.offsets(ctx, partitions, max(s.Time.UnixMilli(), 0))
		if err != nil {
			return nil, err
		}
		for p, end := range ends {
			from := end - s.Records
			if at, ok := since[p]; ok && at >= 0 {
				from = min(from, at)
			}
			first[p] = max(from, first[p])
		}
	}
	if newest(first, ends, int64(t.limit)) { // an old record can have a time in the future
		k.log.Warn("the topics hold more records than are remembered: older events may come twice", zap.Int("remembered", t.limit))
	}
	return first, nil
}

// newest moves the partitions' first offsets up until not more than limit records
// are left of all, the same number of each partition that has as many. It reports
// whether it had to.
func newest(first, last map[Partition]int64, limit int64) (cut bool) {
	sizes := make([]int64, 0, len(first))
	for p, at := range first {
		sizes = append(sizes, max(last[p]-at, 0))
	}
	slices.Sort(sizes)
	for i, size := range sizes {
		share := limit / int64(len(sizes)-i)
		if size <= share {
			limit -= size
			continue
		}
		for p, at := range first {
			first[p] = max(at, last[p]-share)
		}
		return true
	}
	return false
}

// offsets asks until it has every partition's answer. Those that are refused are
// left out, and those that give none for long are skipped.
func (t *tail) offsets(ctx context.Context, partitions []Partition, time int64) (map[Partition]int64, error) {
	found := make(map[Partition]int64, len(partitions))
	partitions = slices.DeleteFunc(slices.Clone(partitions), func(p Partition) bool { return t.broken[p] != nil })
	missing, silent := t.doubt(), make(map[Partition]error)
	err := t.again(ctx, func(call context.Context) error {
		clear(silent)
		answers, err := t.k.client.ListOffsets(call, client.Partitions(partitions), time)
		if err != nil {
			return err
		}
		var later error // what is worth asking again for
		for p, o := range answers {
			switch {
			case o.Err == nil:
				found[p] = o.At
			case o.Answered() && client.Classify(o.Err).Class != client.Passing:
			default:
				silent[p] = o.Err
				if missing.doubted(o.Err) {
					later = fmt.Errorf("%s/%d: %w", p.Topic, p.Number, o.Err)
				}
			}
		}
		return later
	})
	for p, why := range silent {
		t.skip(p, why)
	}
	return found, err
}
