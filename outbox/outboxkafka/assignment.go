package outboxkafka

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/segmentio/kafka-go"
)

// assignment is a partition that this member owns for one generation and one database server.
type assignment struct {
	runner      *Runner
	group       *membership
	client      *kafka.Client // for requests to the partition's leader
	log         *slog.Logger
	topic       string
	partition   int
	groupOffset groupOffset // before the partition was opened
	rewinding   atomic.Bool // the partition started below groupOffset, and no lost effect has been reported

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

func newAssignment(group *membership, client *kafka.Client, topic string, partition int) *assignment {
	return &assignment{
		runner:    group.runner,
		group:     group,
		client:    client,
		log:       group.runner.log.With("topic", topic, "partition", partition),
		topic:     topic,
		partition: partition,
		begun:     map[int64]begunEvent{},
	}
}

// run fetches and dispatches records until ctx ends. The next fetch overlaps the processing of the previous one.
func (a *assignment) run(ctx context.Context, to dispatcher, fetchBytes int64) {
	f := &fetcher{assignment: a, maxBytes: fetchBytes, requestBytes: minFetch}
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
			a.rewinding.Store(false)
			a.finishBelow(b.next)
		}
		if ctx.Err() != nil {
			return
		}
		a.updateBookmarks(func(place *bookmarks) {
			setSamples(&place.finished, b.sample, b.origin)
			place.uncommitted = true
		})
		to.dispatch(ctx, b.records, b.next)
	}
}

// retryBlocking calls step until it succeeds, and meanwhile reports the partitions as blocked. It returns false if ctx ends first.
func retryBlocking(ctx context.Context, step func() error, blocked ...*assignment) bool {
	for wait := newBackoff(); ctx.Err() == nil; sleep(ctx, wait.next()) {
		offsets := make([]int64, len(blocked))
		for i, a := range blocked {
			offsets[i] = a.bookmarks().finished.Next
			a.beginAttempt(offsets[i])
		}
		err := step()
		for i, a := range blocked {
			a.endAttempt(ctx, offsets[i], err)
		}
		if err == nil {
			return true
		}
	}
	return false
}

// retryRead calls read until it succeeds, and reports its errors as the partition's. It returns false if ctx ends first.
func (a *assignment) retryRead(ctx context.Context, read func() error) bool {
	for wait := newReadBackoff(); ctx.Err() == nil; sleep(ctx, wait.next()) {
		err := read()
		a.noteRead(ctx, err)
		if err == nil {
			return true
		}
	}
	return false
}
