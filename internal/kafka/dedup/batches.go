package dedup

import (
	"cmp"
	"context"
	"errors"
	"math"

	"github.com/segmentio/kafka-go"
	"golang.org/x/sync/errgroup"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/codec"
)

// BatchSearch describes consecutive batches that a producer has sent to a partition without learning their outcome.
type BatchSearch struct {
	Partition Partition
	Producer  codec.Producer
	Sequence  int32    // of the first record
	From      int64    // the batches cannot be before this offset
	Sizes     []int    // the record count of each batch
	Digests   []Digest // of all records, in order
}

// BatchResult is the outcome of a BatchSearch. If it is empty, the partition does not have the first batch.
type BatchResult struct {
	// Offsets has the offset of each stored batch by its first sequence number. It ends before the first batch
	// that was not found whole.
	Offsets map[int32]int64
	// Err says why the first batch was neither found nor ruled out.
	Err error
}

var (
	errHidden  = errors.New("the partition has records that are not yet replicated")
	errAltered = errors.New("the partition has only some of the records, or others with their sequence numbers")
)

// IsTransient reports whether the search failed, and another attempt may succeed.
func (r BatchResult) IsTransient() bool {
	return r.Err != nil && isTransient(r.Err) && !errors.Is(r.Err, errAltered) && !errors.Is(r.Err, ErrRemoved)
}

// FindBatches makes one attempt at each search. A record counts only if it is below the high watermark, and has the
// expected producer id, epoch, sequence number and content (I11).
func (r *Reader) FindBatches(ctx context.Context, searches []BatchSearch) []BatchResult {
	partitions := make([]Partition, len(searches))
	for i := range searches {
		partitions[i] = searches[i].Partition
	}
	var logEnds, first, last map[Partition]client.Offset
	err := r.Timeout.AskSeveral(ctx, func(call context.Context) (err error) {
		if logEnds, err = r.ListOffsets(call, partitions, client.LogEnd); err == nil {
			first, last, err = r.ListBounds(call, partitions)
		}
		return err
	})
	results := make([]BatchResult, len(searches))
	var group errgroup.Group
	group.SetLimit(codec.ParallelReads)
	for i, p := range partitions {
		if results[i].Err = cmp.Or(err, last[p].Err); results[i].Err != nil {
			continue
		}
		group.Go(func() error {
			results[i] = r.findBatches(ctx, &searches[i], client.Bounds{First: first[p].At, Last: last[p].At, Leader: last[p].Leader}, logEnds[p])
			return nil
		})
	}
	_ = group.Wait() // the errors are in the results
	return results
}

// findBatches reads one partition. logEnd must be older than b, so that nothing was hidden if b reaches it.
func (r *Reader) findBatches(ctx context.Context, s *BatchSearch, b client.Bounds, logEnd client.Offset) BatchResult {
	from := max(s.From, b.First)
	if logEnd.Err == nil && logEnd.At < s.From { // the topic was recreated or truncated
		from = b.First
	}
	cursor := &client.Cursor{Partition: s.Partition, Leader: b.Leader}
	cursor.Reader.Filter = func(by codec.Producer) bool { return by == s.Producer }
	hasher, offsets := NewHasher(), make([]int64, 0, len(s.Digests))
	match := func(rec *codec.Record) error {
		i := int((rec.Sequence - s.Sequence) & math.MaxInt32)
		switch {
		case rec.Producer != s.Producer, rec.Transactional, i < len(offsets), i >= len(s.Digests):
		case i > len(offsets) || hasher.Sum(ContentOf(s.Partition.Topic, rec)) != s.Digests[i]:
			return errAltered
		default:
			offsets = append(offsets, rec.Offset)
		}
		return nil
	}
	var err error
	for err == nil && from < b.Last && len(offsets) < len(s.Digests) {
		err = r.Timeout.AskSeveral(ctx, func(call context.Context) (err error) {
			from, err = r.Fetch(call, cursor, from, match)
			return err
		})
	}
	found, at := make(map[int32]int64), 0
	for _, n := range s.Sizes {
		if at+n <= len(offsets) {
			found[(s.Sequence+int32(at))&math.MaxInt32] = offsets[at]
		}
		at += n
	}
	switch {
	case len(found) > 0:
		return BatchResult{Offsets: found}
	case errors.Is(err, kafka.OffsetOutOfRange): // the bounds have changed meanwhile
		err = kafka.OffsetNotAvailable
	case err != nil:
	case len(offsets) > 0:
		err = errAltered
	case b.Last < logEnd.At:
		err = errHidden
	case s.From < b.First:
		err = ErrRemoved
	}
	return BatchResult{Err: cmp.Or(err, logEnd.Err)}
}
