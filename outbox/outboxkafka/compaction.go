package outboxkafka

import (
	"context"

	"github.com/segmentio/kafka-go/protocol"
)

// batchStart is the first offset of a record batch, which compaction preserves.
type batchStart struct {
	offset   int64
	isMarker bool // a transaction's marker, which has only that offset
}

// batchStarts lists a response's record batches. It returns nil for the formats before Kafka 0.11.
func batchStarts(stream *protocol.RecordStream) []batchStart {
	var starts []batchStart
	for _, records := range stream.Records {
		switch b := records.(type) {
		case *protocol.ControlBatch:
			starts = append(starts, batchStart{offset: b.BaseOffset, isMarker: true})
		case *protocol.RecordBatch:
			starts = append(starts, batchStart{offset: b.BaseOffset})
		default:
			return nil
		}
	}
	return starts
}

// skipEmptyRange returns the offset after a fetch that had only markers, or batches whose records compaction has removed.
func (f *fetcher) skipEmptyRange(ctx context.Context, empty fetchResult) (int64, error) {
	if len(empty.batches) == 0 {
		return f.next + 1, nil
	}
	last := empty.batches[len(empty.batches)-1]
	next := max(f.next, last.offset) + 1
	if last.isMarker {
		return next, nil
	}
	// kafka-go drops a batch's last offset, so search for the first offset at which the broker answers with another batch.
	for limit := empty.end; next < limit; {
		middle := next + (limit-next)/2
		probe, err := f.fetchRecords(ctx, middle, minFetch)
		if err != nil {
			return 0, err
		}
		if len(probe.batches) > 0 && probe.batches[0] == last {
			next = middle + 1
		} else {
			limit = middle
		}
	}
	return next, nil
}
