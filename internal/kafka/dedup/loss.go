package dedup

import (
	"cmp"
	"context"
	"errors"
	"maps"

	"github.com/segmentio/kafka-go"
	"golang.org/x/sync/errgroup"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/codec"
)

// Gone is the offset of a partition that no longer exists, because its topic was recreated with fewer partitions.
const Gone = -1

// lostPartitions returns the partitions that end below their expected offset, each with its first offset or Gone.
// A missing partition may have been empty, so it only counts if its topic has certainly lost a record.
func lostPartitions(expected map[Partition]int64, bounds map[Partition]client.Bounds, skipped Skipped) map[Partition]int64 {
	exists := make(map[string]bool)
	for p := range bounds {
		exists[p.Topic] = true
	}
	lost, lostRecords := make(map[Partition]int64), make(map[string]bool)
	for p, offset := range expected {
		switch b, found := bounds[p]; {
		case found && b.Last < offset:
			lost[p] = b.First
		case !found && exists[p.Topic] && errors.Is(skipped[p], kafka.UnknownTopicOrPartition):
			lost[p] = Gone
		default:
			continue
		}
		lostRecords[p.Topic] = lostRecords[p.Topic] || offset > 0
	}
	maps.DeleteFunc(lost, func(p Partition, _ int64) bool { return !lostRecords[p.Topic] })
	return lost
}

// readAnchors gives an anchor to each partition whose tail has no own record, which is the rule after a clean stop. It
// checks the stored write, or adopts the record before the checkpoint's offset if none is stored. It leaves out the
// records that it cannot read at once, because delivery waits.
func (s *Survey) readAnchors(ctx context.Context, t *Tail, offsets map[Partition]int64, bounds map[Partition]client.Bounds) {
	ctx, cancel := context.WithTimeout(ctx, s.reader.Limits.Step)
	defer cancel()
	wanted := make(map[Partition]client.Bounds)
	for p, b := range bounds {
		if _, known := t.Anchors[p]; known || offsets[p] > b.Last {
			continue
		}
		at := offsets[p] - 1
		if write, stored := t.opt.Writes[p]; stored {
			t.Anchors[p] = write
			at = write.Offset
		}
		if b.First <= at && at < b.Last {
			wanted[p] = client.Bounds{First: at, Last: at + 1, Leader: b.Leader}
		}
	}
	prefetched := s.reader.Prefetch(ctx, wanted)
	var group errgroup.Group
	group.SetLimit(codec.ParallelReads)
	for p, b := range wanted {
		group.Go(func() error {
			cursor := &client.Cursor{Partition: p, Leader: b.Leader, MaxBytes: 1, Prefetched: prefetched[p]}
			_, err := s.reader.Peek(ctx, cursor, b.First, func(r *codec.Record) error {
				if r.Offset == b.First {
					t.checkAnchor(p, r, bounds[p])
				}
				return nil
			})
			if errors.Is(err, kafka.TopicAuthorizationFailed) {
				s.skip(p, err)
			}
			return nil
		})
	}
	_ = group.Wait() // no function returns an error
}

// checkAnchor takes the record at a partition's anchor. Another producer's record shows that the partition has lost
// records and has grown again.
func (t *Tail) checkAnchor(p Partition, r *codec.Record, b client.Bounds) {
	t.mu.Lock()
	defer t.mu.Unlock()
	expected, stored := t.Anchors[p]
	switch {
	case !stored:
		t.Anchors[p] = Write{Offset: r.Offset, ProducerID: r.Producer.ID}
	case !mayBe(expected, r):
		delete(t.Anchors, p)
		t.Lost[p] = b.First
	}
}

// quickSurvey is for checks in the background. It soon skips an unavailable partition, so that the others are still checked.
func (r *Reader) quickSurvey() *Survey { return r.BackgroundSurvey(r.NewBudget(MetadataGrace)) }

// Ends is the result of CheckEnds.
type Ends struct {
	Bounds  map[Partition]client.Bounds // of the partitions that responded
	Lost    map[Partition]int64         // see Tail.Lost
	Deleted []string                    // see Skipped.DeletedTopics
}

// CheckEnds checks that the partitions still reach their expected offsets.
func (r *Reader) CheckEnds(ctx context.Context, expected map[Partition]int64) (Ends, error) {
	s := r.quickSurvey()
	bounds, err := s.bounds(ctx, expected)
	if err != nil {
		return Ends{}, err
	}
	return Ends{Bounds: bounds, Lost: lostPartitions(expected, bounds, s.Skipped), Deleted: s.Skipped.DeletedTopics(nil)}, nil
}

// Write identifies a record or marker in a partition.
type Write = codec.Write

// mayBe reports whether the record at w's offset may be w. A record without a producer id proves nothing.
func mayBe(w Write, r *codec.Record) bool {
	if r.Producer.ID == unknownProducer || w.ProducerID == unknownProducer {
		return true
	}
	return r.Producer.ID == w.ProducerID && (!w.Numbered || r.Sequence == w.Sequence)
}

// HasWrite reports whether the partition still has w, and returns its end offset. A record that retention or
// compaction has removed counts as present, and so does one whose producer is unknown. leader may be -1.
func (r *Reader) HasWrite(ctx context.Context, p Partition, leader int32, w Write) (present bool, end int64, err error) {
	present = true
	end, err = r.Peek(ctx, &client.Cursor{Partition: p, Leader: leader, MaxBytes: 1}, w.Offset, func(rec *codec.Record) error {
		if rec.Offset == w.Offset {
			present = mayBe(w, rec)
		}
		return nil
	})
	if outOfRange := errors.Is(err, kafka.OffsetOutOfRange) || err == nil && w.Offset >= end; !outOfRange {
		return present && err == nil, end, err
	}
	// The record was lost or removed, or a new leader has not heard from its followers yet.
	s := r.quickSurvey()
	bounds, err := s.bounds(ctx, map[Partition]int64{p: w.Offset + 1})
	if b, found := bounds[p]; err == nil && found && (w.Offset < b.First || w.Offset >= b.Last) {
		return w.Offset < b.First, b.Last, nil
	}
	return false, 0, cmp.Or[error](err, s.Skipped[p], kafka.OffsetNotAvailable)
}
