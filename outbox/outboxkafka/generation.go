package outboxkafka

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol/consumer"
)

// reopenPause keeps the runner from spinning while a pool has connections to both the old and the new server.
const reopenPause = 200 * time.Millisecond

// errRevoked is the cause with which a handler's context ends.
var errRevoked = errors.New("the event exceeded the drain timeout during a rebalance, failover or shutdown")

// runGeneration processes the assigned partitions until they are revoked, ctx ends, or the topics' partitions change.
func (r *Runner) runGeneration(ctx context.Context, group *membership, partitions []consumer.TopicPartition) {
	var names []string
	for _, topic := range partitions {
		for _, partition := range topic.Partitions {
			names = append(names, fmt.Sprintf("%s/%d", topic.Topic, partition))
		}
	}
	r.log.InfoContext(ctx, "partitions assigned", "partitions", names, "generation", group.generation)

	// Metadata comes from the coordinator, whose commits show that it is current. Reads have
	// their own connections, because a quota makes the broker ignore those for a while.
	coordinator := group.coordinator.Addr.String()
	client, closeClient := r.newClientAt([]string{coordinator}, r.opt.Topics, metadataInterval)
	defer closeClient()
	assigned, revoke := context.WithCancelCause(ctx)
	defer revoke(nil)
	var watching sync.WaitGroup
	watching.Go(func() { revoke(group.sendHeartbeats(assigned)) })
	watching.Go(func() { revoke(group.watchCoordinator(assigned)) })
	watching.Go(func() { revoke(r.watchTopics(assigned, client)) })
	watching.Go(func() {
		<-assigned.Done()
		r.noteOutside()
	})
	for assigned.Err() == nil {
		r.runOnServer(assigned, group, newAssignments(group, client, partitions))
		sleep(assigned, reopenPause)
	}
	watching.Wait()
	r.setAssignments(nil)
	r.log.InfoContext(ctx, "partitions released", "partitions", names, "generation", group.generation, "cause", context.Cause(assigned))
	if isRejoinRequest(context.Cause(assigned)) {
		group.nextAddress = coordinator
	}
	r.refreshPartitionCounts(ctx, client) // the change that ended this generation must not end the next one too
}

func newAssignments(group *membership, client *kafka.Client, partitions []consumer.TopicPartition) []*assignment {
	var assignments []*assignment
	for _, topic := range partitions {
		for _, partition := range topic.Partitions {
			assignments = append(assignments, newAssignment(group, client, topic.Topic, int(partition)))
		}
	}
	return assignments
}

// runOnServer processes the partitions until ctx ends or the database server changes, and then drains and closes them.
// It has two contexts: when intake ends no further event begins, and handlers ends Drain later.
func (r *Runner) runOnServer(ctx context.Context, group *membership, assignments []*assignment) {
	intake, stopIntake := context.WithCancel(ctx)
	defer stopIntake()
	handlers, cancelHandlers := context.WithCancelCause(context.WithoutCancel(ctx))
	defer cancelHandlers(nil)
	r.setAssignments(assignments)

	var serverChanged atomic.Bool
	onChange := func(cause error) {
		serverChanged.Store(true)
		stopIntake()
		r.log.InfoContext(ctx, "reopening the partitions at their stored offsets", "cause", cause)
	}
	var unpin func()
	pin := func() (err error) {
		unpin, err = r.consumer.PinServer(intake, onChange)
		return err
	}
	load := func() error { return group.loadOffsets(intake, assignments) }
	if !retryBlocking(intake, load, assignments...) || !retryBlocking(intake, pin, assignments...) {
		return
	}
	defer unpin()

	var running sync.WaitGroup
	r.startAssignments(intake, handlers, assignments, &running)
	running.Go(func() { r.saveBookmarks(intake, assignments) })
	for sleep(intake, r.opt.CommitEvery) {
		r.commitOffsets(ctx, group, assignments)
	}

	drain := time.AfterFunc(r.opt.Drain, func() { cancelHandlers(errRevoked) })
	r.awaitHandlers(&running, r.opt.Drain)
	drain.Stop()
	if !serverChanged.Load() {
		r.commitOffsets(ctx, group, assignments)
	}
	// After a change, this only ends the crash guards, since the consumer refuses the bookmarks.
	if err := r.closePartitions(ctx, assignments); err != nil && !serverChanged.Load() {
		r.log.WarnContext(ctx, "cannot store offsets in the database", errorAttrs(err)...)
	}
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
