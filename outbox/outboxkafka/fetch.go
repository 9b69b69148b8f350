package outboxkafka

import (
	"context"
	"errors"
	"time"

	"github.com/segmentio/kafka-go"
)

const (
	// maxUnwatched is the longest pause in fetching after which the topic is assumed to be the same.
	// A topic that is deleted during a fetch causes an error.
	maxUnwatched = 500 * time.Millisecond
	// endInterval is how often the end offset is queried while fetching is paused.
	endInterval = 2 * time.Second
)

// batch is the result of a fetch.
type batch struct {
	records []kafka.Message
	bytes   int64 // of the records, decompressed
	next    int64 // where the partition continues after the records
	sample  sample
	origin  sample // fetcher.origin after this batch
	rewound bool   // the topic was recreated or truncated, and is read from next; there are no records
}

// fetcher reads a partition in order.
type fetcher struct {
	*assignment
	maxBytes     int64 // bounds the decompressed records of a fetch
	requestBytes int64 // bounds the next response, which may be compressed

	next      int64
	sample    sample // the last record that was fetched
	origin    sample // the first record that the runner read, as in Bookmark.FirstOffset
	verified  bool   // the topic cannot have been recreated since the sample was taken or checked
	throttled bool   // the quota has been logged
}

// run sends batches until ctx ends.
func (f *fetcher) run(ctx context.Context, to chan<- batch) {
	var b batch
	read := func() (err error) {
		b, err = f.fetchBatch(ctx)
		f.verified = f.verified && err == nil
		return err
	}
	for f.retryRead(ctx, read) {
		if b.next == f.next && !b.rewound {
			continue
		}
		f.next = b.next
		f.sample = b.sample
		if f.origin.offset > 0 && f.origin.checksum == 0 && len(b.records) > 0 {
			f.origin = sampleOf(&b.records[0])
		}
		b.origin = f.origin
		paused := time.Now()
		f.send(ctx, to, b)
		if b.bytes > 2*f.maxBytes {
			// These records fill the room of both fetches. An empty batch is taken only after they are dispatched.
			b = batch{next: b.next, sample: b.sample, origin: b.origin}
			f.send(ctx, to, b)
		}
		f.verified = f.verified && time.Since(paused) < maxUnwatched
	}
}

// send waits until the batch is taken. Meanwhile it follows the end offset, so the lag rises while a handler hangs.
func (f *fetcher) send(ctx context.Context, to chan<- batch, b batch) {
	for {
		select {
		case to <- b:
			return
		case <-ctx.Done():
			return
		case <-time.After(endInterval):
			_, _, err := f.queryBounds(ctx)
			f.noteRead(ctx, err)
		}
	}
}

func (f *fetcher) fetchBatch(ctx context.Context) (batch, error) {
	result, err := f.fetchRecords(ctx, f.next, f.requestBytes)
	if errors.Is(err, kafka.OffsetOutOfRange) {
		f.verified = false
		return f.returnToRange(ctx)
	}
	if err != nil {
		return batch{}, err
	}
	f.noteEnd(result.end)
	// The check follows the fetch, so that it covers the fetched records.
	if b, err := f.verifyTopic(ctx); err != nil || b.rewound {
		return b, err
	}
	b := batch{records: result.records, bytes: result.bytes, next: f.next, sample: f.sample}
	if len(b.records) > 0 {
		b.sample = sampleOf(&b.records[len(b.records)-1])
		b.next = b.sample.offset + 1
	} else if f.next < result.end {
		b.next, err = f.skipEmptyRange(ctx, result)
	}
	f.resizeRequest(result, b.next < result.end)
	return b, err
}

// resizeRequest adapts the size of requests to the topic's compression. kafka-go decompresses
// a whole response at once, so requests start small, and grow only while a backlog fills them.
func (f *fetcher) resizeRequest(last fetchResult, hasBacklog bool) {
	switch {
	case last.truncated:
		f.requestBytes = minFetch
	case hasBacklog && last.bytes <= f.maxBytes/2:
		f.requestBytes = min(2*f.requestBytes, f.maxBytes)
	}
}

// fetchRecords fetches from an offset, and waits as long as a quota demands.
func (f *fetcher) fetchRecords(ctx context.Context, from, maxBytes int64) (fetchResult, error) {
	for {
		sent := time.Now()
		result, err := f.requestRecords(ctx, from, maxBytes)
		// The process may have been frozen, or is about to wait for long.
		f.verified = f.verified && time.Since(sent) < longPoll+maxUnwatched && result.throttle < requestTimeout
		if result.throttle == 0 {
			return result, err
		}
		if !f.throttled {
			f.log.InfoContext(ctx, "a Kafka quota is throttling the consumer", "wait", result.throttle,
				"hint", "if the lag grows, raise the client's consumer_byte_rate")
			f.throttled = true
		}
		if !sleep(ctx, result.throttle) {
			return fetchResult{}, ctx.Err()
		}
	}
}
