package outboxkafka

import (
	"context"
	"fmt"
	"hash/fnv"

	"github.com/segmentio/kafka-go"
)

// sample identifies a record. It stands in for the topic's id, which kafka-go's protocol versions lack.
type sample struct{ offset, checksum int64 }

var noSample = sample{offset: -1}

// sampleOf returns a record's sample. The checksum is stored in the database, so its input must not change.
// It omits the record's time, which compaction rewrites in a topic with LogAppendTime.
func sampleOf(record *kafka.Message) sample {
	input := fmt.Appendf(nil, "%d %x", len(record.Value), record.Key)
	for _, h := range record.Headers {
		input = fmt.Appendf(input, " %x %x", h.Key, h.Value)
	}
	hash := fnv.New64a()
	_, _ = hash.Write(input) // never fails
	_, _ = hash.Write(record.Value)
	return sample{record.Offset, int64(hash.Sum64())}
}

// verifyTopic returns a rewound batch if the partition no longer continues the one from which the sample was taken.
func (f *fetcher) verifyTopic(ctx context.Context) (batch, error) {
	if f.verified || f.sample == noSample {
		f.verified = true
		return batch{}, nil
	}
	first, end, err := f.queryBounds(ctx)
	if err != nil {
		return batch{}, err
	}
	replaced, err := f.isSampleReplaced(ctx, first, end)
	f.verified = err == nil
	if !replaced {
		return batch{}, err
	}
	start, err := f.queryStart(ctx, first, end)
	if err != nil {
		return batch{}, err
	}
	return f.rewind(ctx, start, end)
}

// rewind returns the batch that restarts a recreated or truncated partition. A former leader's log also ends
// early, so the coordinator that named the leader must first accept a commit, which shows that it is not cut off.
func (f *fetcher) rewind(ctx context.Context, start, end int64) (batch, error) {
	if err := f.group.recommit(ctx, f.assignment); err != nil {
		return batch{}, fmt.Errorf("the partition seems to have lost records, but the coordinator may be out of date: commit: %w", err)
	}
	f.log.ErrorContext(ctx, "the topic was recreated or lost records; reading from the start", "offset", f.next, "start", start, "end", end,
		"hint", "only events that this consumer has handled are deduplicated, so check for repeated effects of events from before its first start; "+
			"replay from the outbox table any that only the old topic had")
	return batch{next: start, sample: noSample, rewound: true}, nil
}

// isSampleReplaced reports whether the sample's offset is past the end or has another record.
// A sample that retention or compaction has removed proves nothing.
func (f *fetcher) isSampleReplaced(ctx context.Context, first, end int64) (bool, error) {
	if f.sample.offset < first || f.sample.offset >= end {
		return f.sample.offset >= end, nil
	}
	result, err := f.fetchRecords(ctx, f.sample.offset, minFetch)
	if err != nil || len(result.records) == 0 {
		return false, err
	}
	found := sampleOf(&result.records[0])
	return found.offset == f.sample.offset && found != f.sample, nil
}

// returnToRange returns an empty batch that moves an offset outside the partition to its first record.
func (f *fetcher) returnToRange(ctx context.Context) (batch, error) {
	first, end, err := f.queryBounds(ctx)
	switch {
	case err != nil:
		return batch{}, err
	case f.next < first:
		f.reportLoss(ctx, f.next, first)
		return batch{next: first, sample: noSample}, nil
	case f.next > end:
		return f.rewind(ctx, first, end)
	}
	return batch{next: f.next}, nil // records have arrived since the fetch
}

// reportLoss logs and counts a range of offsets that Kafka removed unread.
func (a *assignment) reportLoss(ctx context.Context, from, to int64) {
	a.runner.lost.Add(to - from)
	a.log.ErrorContext(ctx, "records were removed before they were read", "from", from, "to", to, "records", to-from,
		"hint", "replay the missed events from the outbox table, and set the topic's retention above the consumer's longest downtime")
}
