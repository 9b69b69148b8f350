package outboxkafka

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/segmentio/kafka-go"
)

// errRevoked is the cause with which a handler's context ends.
var errRevoked = errors.New("the event exceeded the drain timeout during a rebalance or shutdown")

// runGeneration processes the assigned partitions until they are revoked, and then drains and commits them.
// It has two contexts: when intake ends no further event begins, and handlers ends Drain later.
func (r *Runner) runGeneration(ctx, assigned context.Context, gen *kafka.Generation) {
	intake, stopIntake := context.WithCancel(assigned)
	defer stopIntake()
	handlers, cancelHandlers := context.WithCancelCause(context.WithoutCancel(ctx))
	defer cancelHandlers(nil)

	var assignments []*assignment
	var names []string
	for topic, partitions := range gen.Assignments {
		for _, p := range partitions {
			assignments = append(assignments, newAssignment(r, topic, p.ID, p.Offset))
			names = append(names, fmt.Sprintf("%s/%d", topic, p.ID))
		}
	}
	r.setAssignments(assignments)
	r.log.InfoContext(ctx, "partitions assigned", "partitions", names, "generation", gen.ID)

	var running sync.WaitGroup
	r.startAssignments(intake, handlers, assignments, &running)
	running.Go(func() { r.saveBookmarks(intake, assignments) })
	r.commitUntilRebalance(intake, gen, assignments)

	stopIntake()
	drain := time.AfterFunc(r.opt.Drain, func() { cancelHandlers(errRevoked) })
	r.awaitHandlers(&running, r.opt.Drain)
	drain.Stop()
	r.commitOffsets(ctx, gen, assignments)
	r.closePartitions(ctx, assignments)
	r.setAssignments(nil)
	r.log.InfoContext(ctx, "partitions released", "partitions", names, "generation", gen.ID)
}

// startAssignments starts the goroutines that fetch and process the partitions.
func (r *Runner) startAssignments(intake, handlers context.Context, assignments []*assignment, running *sync.WaitGroup) {
	var pool *workerPool
	if r.opt.Workers > 0 {
		pool = startWorkerPool(intake, handlers, r, len(assignments), running)
	}
	for _, a := range assignments {
		var to dispatcher = serialDispatcher{a, handlers}
		if pool != nil {
			to = pool.newQueue(a)
		}
		running.Go(func() { a.run(intake, to, r.opt.fetchBytes(len(assignments))) })
	}
}

// commitUntilRebalance commits offsets until ctx ends or the topics' partitions change.
func (r *Runner) commitUntilRebalance(ctx context.Context, gen *kafka.Generation, assignments []*assignment) {
	commit := time.Tick(r.opt.CommitEvery)
	watch := time.Tick(r.opt.WatchEvery)
	for {
		select {
		case <-ctx.Done():
			return
		case <-commit:
			r.commitOffsets(ctx, gen, assignments)
		case <-watch:
			if r.refreshPartitionCounts(ctx) {
				return
			}
		}
	}
}
