package outboxkafka

import (
	"context"
	"log/slog"
	"sync"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/outbox"
)

// assignment is a partition that this member owns for one generation.
type assignment struct {
	runner      *Runner
	log         *slog.Logger
	topic       string
	partition   int
	groupOffset int64 // at the start of the generation; negative if the group had none

	mu         sync.Mutex
	place      bookmarks
	end        int64
	fetchError lastError
	begun      map[int64]begunEvent // the unfinished events that were attempted, by offset
	logged     int                  // how many of them were logged as blocked
}

// dispatcher runs the handlers for a partition's records, and calls assignment.finishBelow as they finish.
// Its methods return early when the intake context ends.
type dispatcher interface {
	// dispatch returns when it has room for more records. The partition continues at next after them.
	dispatch(intake context.Context, records []kafka.Message, next int64)
	// flush waits until all dispatched records are finished.
	flush(intake context.Context)
}

func newAssignment(r *Runner, topic string, partition int, groupOffset int64) *assignment {
	return &assignment{
		runner:      r,
		log:         r.log.With("topic", topic, "partition", partition),
		topic:       topic,
		partition:   partition,
		groupOffset: groupOffset,
		place:       bookmarks{finished: outbox.Bookmark{Next: max(groupOffset, 0)}},
		begun:       map[int64]begunEvent{},
	}
}

// run fetches and dispatches records until ctx ends. The next fetch overlaps the processing of the previous one.
func (a *assignment) run(ctx context.Context, to dispatcher, fetchBytes int64) {
	f := &fetcher{assignment: a, maxBytes: fetchBytes}
	if !a.start(ctx, f) {
		return
	}
	var fetching sync.WaitGroup
	defer fetching.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // lets a handler's panic pass the wait above
	batches := make(chan batch)
	fetching.Go(func() {
		defer close(batches)
		f.run(ctx, batches)
	})
	for b := range batches {
		if b.rewound {
			// The old topic's records exist only in memory, and its offsets mean nothing in the new one.
			to.flush(ctx)
			if _, ok := a.open(ctx); !ok {
				return
			}
			a.finishBelow(b.next)
		}
		if ctx.Err() != nil {
			return
		}
		a.updateBookmarks(func(place *bookmarks) {
			place.finished.SampleOffset = b.sample.offset
			place.finished.SampleChecksum = b.sample.checksum
			place.uncommitted = true
		})
		to.dispatch(ctx, b.records, b.next)
	}
}

// start loads the partition's bookmark and positions the fetcher. It returns false if ctx ends first.
func (a *assignment) start(ctx context.Context, f *fetcher) bool {
	var first, end int64
	ok := a.retryRead(ctx, func() (err error) {
		first, end, err = a.queryBounds(ctx)
		f.next = a.groupOffset
		if err == nil && a.groupOffset < 0 {
			f.next, err = a.queryStart(ctx, first, end)
		}
		return err
	})
	if !ok {
		return false
	}
	stored, ok := a.open(ctx)
	if !ok {
		return false
	}
	if a.groupOffset < 0 && stored.Next >= 0 && stored.Next < first {
		a.reportLoss(ctx, stored.Next, first) // the group's offset has expired too
	}
	f.sample = sample{stored.SampleOffset, stored.SampleChecksum}
	a.updateBookmarks(func(b *bookmarks) {
		*b = bookmarks{opened: true, uncommitted: true, finished: stored, committed: stored, stored: stored}
		b.finished.Next = f.next
	})
	return true
}

// open calls Consumer.OpenPartition until it succeeds. It returns false if ctx ends first.
func (a *assignment) open(ctx context.Context) (outbox.Bookmark, bool) {
	a.mu.Lock()
	next := a.place.finished.Next
	end := a.end
	a.mu.Unlock()
	for wait := newBackoff(); ctx.Err() == nil; sleep(ctx, wait.next()) {
		a.beginAttempt(next)
		stored, err := a.runner.consumer.OpenPartition(ctx, a.topic, int32(a.partition), end)
		a.endAttempt(ctx, next, err)
		if err == nil {
			return stored, true
		}
	}
	return outbox.Bookmark{}, false
}

// retryRead calls read until it succeeds, and reports its errors as the partition's. It returns false if ctx ends first.
func (a *assignment) retryRead(ctx context.Context, read func() error) bool {
	for wait := newBackoff(); ctx.Err() == nil; sleep(ctx, wait.next()) {
		err := read()
		a.noteRead(ctx, err)
		if err == nil {
			return true
		}
	}
	return false
}
