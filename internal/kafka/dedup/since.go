package dedup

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

// Since says where a scan starts if no checkpoint has the offsets.
type Since struct {
	Topics  func(name string) bool
	Time    time.Time // the oldest record timestamp of interest
	Records int64     // the minimum per partition, for timestamps that do not say when a record was written
	All     bool      // from the partitions' start, regardless of Time and Records
	Expired bool      // with All: UsedTopics also returns the topics whose records have all been deleted
}

// SkippedError reports partitions that were unavailable while the cluster worked.
type SkippedError struct{ Skipped Skipped }

func (e *SkippedError) Error() string {
	return "cannot determine which events Kafka has in " + e.Skipped.Summary()
}

// OffsetsSince returns the start offset for every partition of the topics, or its end if it has no record that new.
// It leaves out the oldest records beyond DefaultMaxEvents. With a *SkippedError it returns the offsets of the
// other partitions, and the time that it has waited counts against the next StartupBudget.
func (r *Reader) OffsetsSince(ctx context.Context, since Since) (map[Partition]int64, error) {
	budget := &Budget{reader: r, spent: r.StartupSpent()}
	s := r.Survey(budget.NextStep(false))
	offsets, err := s.offsetsSince(ctx, since, DefaultMaxEvents)
	if err != nil || len(s.Skipped) == 0 {
		return offsets, err
	}
	r.SetStartupSpent(budget.Spent())
	maps.DeleteFunc(offsets, func(p Partition, _ int64) bool { return s.Skipped[p] != nil })
	return offsets, &SkippedError{s.Skipped}
}

func (s *Survey) offsetsSince(ctx context.Context, since Since, limit int) (map[Partition]int64, error) {
	partitions, err := s.listPartitions(ctx, since.Topics)
	if err != nil || len(partitions) == 0 {
		return nil, err
	}
	ends, err := s.listOffsets(ctx, partitions, client.Latest)
	if err != nil {
		return nil, err
	}
	starts, err := s.listOffsets(ctx, partitions, client.Earliest)
	if err != nil {
		return nil, err
	}
	if !since.All {
		byTime, err := s.listOffsets(ctx, partitions, max(since.Time.UnixMilli(), 0))
		if err != nil {
			return nil, err
		}
		for p, end := range ends {
			from := end - since.Records
			if at, ok := byTime[p]; ok && at >= 0 {
				from = min(from, at)
			}
			starts[p] = max(from, starts[p])
		}
	}
	if keepNewest(starts, ends, int64(limit)) { // also with a Time: an old record can have a timestamp in the future
		s.reader.Log.Warn("the topics exceed the record limit of the deduplication scan; older events may be duplicated", zap.Int("remembered", limit))
	}
	return starts, nil
}

// keepNewest advances starts until at most limit records remain, the same number in every partition that has
// that many. It reports whether it has left out any.
func keepNewest(starts, ends map[Partition]int64, limit int64) bool {
	sizes := make([]int64, 0, len(starts))
	for p, start := range starts {
		sizes = append(sizes, max(ends[p]-start, 0))
	}
	slices.Sort(sizes)
	for i, size := range sizes {
		share := limit / int64(len(sizes)-i)
		if size <= share {
			limit -= size
			continue
		}
		for p, start := range starts {
			starts[p] = max(start, ends[p]-share)
		}
		return true
	}
	return false
}

// listPartitions returns the partitions of the selected topics. The survey must have a budget.
func (s *Survey) listPartitions(ctx context.Context, selected func(topic string) bool) (partitions []Partition, err error) {
	var lastFailure time.Time
	err = s.Retry(ctx, func(call context.Context) error {
		partitions = nil
		cluster, err := s.reader.Metadata(call, nil)
		if err != nil {
			return err
		}
		for i := range cluster.Topics {
			topic := &cluster.Topics[i]
			switch err := kafka.Error(topic.ErrorCode); {
			case topic.IsInternal || !selected(topic.Name):
			case err == 0:
				for _, p := range topic.Partitions {
					partitions = append(partitions, Partition{Topic: topic.Name, Number: p.PartitionIndex})
				}
			case isTransient(err) && !s.budget.Charge(&lastFailure):
				return fmt.Errorf("%s: %w", topic.Name, err) // leaving the topic out would duplicate its events
			default:
				s.reader.Log.Warn("deduplication scan skipped a topic; its events may be duplicated", zap.String("topic", topic.Name), zap.Error(err))
			}
		}
		return nil
	})
	return partitions, err
}

// listOffsets returns the partitions' offsets at a timestamp. It leaves out those whose leader refuses the
// request, and skips those that stay unavailable.
func (s *Survey) listOffsets(ctx context.Context, partitions []Partition, timestamp int64) (map[Partition]int64, error) {
	found := make(map[Partition]int64, len(partitions))
	partitions = slices.DeleteFunc(slices.Clone(partitions), func(p Partition) bool { return s.Skipped[p] != nil })
	retries, unavailable := s.newRetries(), make(map[Partition]error)
	err := s.Retry(ctx, func(call context.Context) (again error) {
		clear(unavailable)
		offsets, err := s.reader.ListOffsets(call, partitions, timestamp)
		if err != nil {
			return err
		}
		for p, o := range offsets {
			switch {
			case o.Err == nil:
				found[p] = o.At
			case !isRefused(o):
				unavailable[p] = o.Err
				if retries.allow(o.Err) {
					again = fmt.Errorf("%s/%d: %w", p.Topic, p.Number, o.Err)
				}
			}
		}
		return again
	})
	for p, cause := range unavailable {
		s.skip(p, cause)
	}
	return found, err
}
