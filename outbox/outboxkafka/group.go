package outboxkafka

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/segmentio/kafka-go"
)

// joinBackoff is the wait after a failed attempt to join the group.
const joinBackoff = time.Second

// runMember is a member of the group until ctx ends, or the topics' partitions change. It then
// leaves, because Kafka does not rebalance when a follower rejoins with the same subscription.
func (r *Runner) runMember(ctx context.Context) error {
	group := &membership{runner: r, topics: r.existingTopics(), disconnect: func() {}}
	defer group.leave(ctx)
	r.noteOutside()
	counts := maps.Clone(r.partitionCounts)
	for ctx.Err() == nil && maps.Equal(r.partitionCounts, counts) {
		partitions, err := group.join(ctx)
		if ctx.Err() != nil || isRejoinRequest(err) {
			continue
		}
		if refusal := r.joinRefusal(ctx, err); refusal != nil {
			return refusal
		}
		if r.noteJoinStep(err) {
			r.log.WarnContext(ctx, "cannot join the consumer group", errorAttrs(err)...)
		}
		if err != nil {
			sleep(ctx, joinBackoff)
			continue
		}
		r.runGeneration(ctx, group, partitions)
	}
	r.noteJoinStep(nil) // a runner that was stopped is not blocked
	return nil
}

// isRejoinRequest reports whether the error is the coordinator's ordinary request to join again.
func isRejoinRequest(err error) bool {
	return errors.Is(err, kafka.RebalanceInProgress) || errors.Is(err, kafka.IllegalGeneration) || errors.Is(err, kafka.UnknownMemberId)
}

// joinRefusal is refusal for an error of the group. A failed login is repeated first,
// because a token may have just expired, or the broker may have been shutting down.
func (r *Runner) joinRefusal(ctx context.Context, err error) error {
	if errors.Is(err, kafka.SASLAuthenticationFailed) {
		_, err = r.lookUpPartitions(ctx)
	}
	return r.refusal("join", err)
}
