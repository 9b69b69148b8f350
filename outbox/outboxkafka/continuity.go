package outboxkafka

import (
	"context"
	"fmt"
	"hash/fnv"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/outbox"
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

// setSamples copies a fetcher's samples into a bookmark.
func setSamples(b *outbox.Bookmark, last, origin sample) {
	b.SampleOffset = last.offset
	b.SampleChecksum = last.checksum
	b.FirstOffset = origin.offset
	b.FirstChecksum = origin.checksum
}

// setOrigin makes the first record from an offset on the origin, if the database can store one. The offset 0 means none.
func (f *fetcher) setOrigin(offset int64) {
	if f.origin != noSample {
		f.origin = sample{offset: offset}
	}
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
	return f.rewind(ctx, start, first, end)
}

// rewind returns the batch that restarts a recreated or truncated partition. A former leader's log also ends
// early, so the coordinator that named the leader must first accept a commit, which shows that it is not cut off.
func (f *fetcher) rewind(ctx context.Context, start, first, end int64) (batch, error) {
	if err := f.group.recommit(ctx, f.assignment); err != nil {
		return batch{}, fmt.Errorf("the partition seems to have lost records, but the coordinator may be out of date: commit: %w", err)
	}
	b, err := f.restartAt(ctx, start, first, end)
	if err != nil {
		return batch{}, err
	}
	f.log.ErrorContext(ctx, "the topic was recreated or lost records; reading the partition again", "offset", f.next, "start", b.next, "end", end,
		"hint", "only events that this consumer has handled are deduplicated, so check for repeated effects of events from before its first start; "+
			"replay from the outbox table any that only the old topic had")
	return b, nil
}

// restartAt returns the batch that restarts the partition at start, or at the runner's origin if the partition still has earlier records.
// Without the origin's record, nothing shows which records are new. The error then blocks the partition until an operator resets its offset.
func (f *fetcher) restartAt(ctx context.Context, start, first, end int64) (batch, error) {
	if f.origin.offset <= first {
		f.setOrigin(0)
		return batch{next: start, sample: noSample, rewound: true}, nil
	}
	found, err := f.querySample(ctx, f.origin.offset, first, end)
	if err != nil {
		return batch{}, err
	}
	if found != f.origin {
		return batch{}, &outbox.Error{
			Text: fmt.Sprintf("the topic may have been recreated or truncated, and this consumer began at offset %d, so it cannot tell which records are new", f.origin.offset),
			HintText: "check whether the partition has events that were handled or skipped before this consumer began; then stop the group, and reset the partition's offset " +
				"to the record after them, or to the earliest if there are none: see docs/reference/go-runner.md#recreated-and-truncated-topics",
		}
	}
	return batch{next: f.origin.offset, sample: f.origin, rewound: true}, nil
}

// isSampleReplaced reports whether the sample's offset is past the end or has another record.
// A sample that retention or compaction has removed proves nothing.
func (f *fetcher) isSampleReplaced(ctx context.Context, first, end int64) (bool, error) {
	if f.sample.offset >= end {
		return true, nil
	}
	found, err := f.querySample(ctx, f.sample.offset, first, end)
	return err == nil && found.offset == f.sample.offset && found != f.sample, err
}

// querySample returns the sample of the record at an offset, or of a later one if compaction has removed it.
// It returns noSample if the offset is outside the partition, or no record follows.
func (f *fetcher) querySample(ctx context.Context, offset, first, end int64) (sample, error) {
	if offset < first || offset >= end {
		return noSample, nil
	}
	result, err := f.fetchRecords(ctx, offset, minFetch)
	if err != nil || len(result.records) == 0 {
		return noSample, err
	}
	return sampleOf(&result.records[0]), nil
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
		return f.rewind(ctx, first, first, end)
	}
	return batch{next: f.next}, nil // records have arrived since the fetch
}

// reportLoss logs and counts a range of offsets that Kafka removed unread.
func (a *assignment) reportLoss(ctx context.Context, from, to int64) {
	a.runner.lost.Add(to - from)
	a.log.ErrorContext(ctx, "records were removed before they were read", "from", from, "to", to, "records", to-from,
		"hint", "replay the missed events from the outbox table, and set the topic's retention above the consumer's longest downtime")
}
