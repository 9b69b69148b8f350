package outboxkafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/segmentio/kafka-go"
)

// runMember is a member of the group until ctx ends, or a topic is created or deleted.
func (r *Runner) runMember(ctx context.Context) error {
	ctx, leave := context.WithCancel(ctx)
	defer leave()
	topics := r.existingTopics()
	group, err := kafka.NewConsumerGroup(r.groupConfig(topics))
	if err != nil {
		return fmt.Errorf("runner of group %q: %w", r.opt.Group, err)
	}
	// kafka-go does not wait for a generation that ended before it was started.
	var working sync.WaitGroup
	defer working.Wait()
	defer func() { _ = group.Close() }() // ends the generation and leaves the group; it never fails
	for {
		gen, err := group.Next(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if refusal := r.joinRefusal(ctx, err); refusal != nil {
			return refusal
		}
		if r.noteJoinStep(err) {
			r.log.WarnContext(ctx, "cannot join the consumer group", errorAttrs(explainJoinError(err))...)
		}
		if err != nil {
			continue
		}
		working.Wait()
		working.Add(1)
		gen.Start(func(assigned context.Context) {
			defer working.Done()
			r.runGeneration(ctx, assigned, gen)
			r.refreshPartitionCounts(ctx) // the change that ended this generation must not end the next one too
			if !slices.Equal(r.existingTopics(), topics) {
				leave()
			}
		})
	}
}

// joinRefusal is refusal for an error of the group. The group's connection drops the broker's message, which alone
// distinguishes a rate limit from a wrong password. So a failed login is repeated by a new client, which keeps it.
func (r *Runner) joinRefusal(ctx context.Context, err error) error {
	if errors.Is(err, kafka.SASLAuthenticationFailed) {
		client, closeClient := r.newClient()
		defer closeClient()
		_, err = r.countPartitions(ctx, client)
	}
	return r.refusal("join", err)
}

func (r *Runner) groupConfig(topics []string) kafka.ConsumerGroupConfig {
	return kafka.ConsumerGroupConfig{
		ID: r.opt.Group, Brokers: r.opt.Brokers, Topics: topics, Dialer: r.opt.Dialer,
		GroupBalancers:    r.opt.Balancers,
		StartOffset:       r.opt.Start,
		SessionTimeout:    r.opt.SessionTimeout,
		RebalanceTimeout:  r.opt.RebalanceTimeout,
		HeartbeatInterval: max(r.opt.SessionTimeout/10, 100*time.Millisecond),
		JoinGroupBackoff:  time.Second,
		Timeout:           min(5*time.Second, r.opt.SessionTimeout/2),
		// kafka-go's own watch ends every generation at once while a topic does not exist.
		WatchPartitionChanges: false,
		ErrorLogger: kafka.LoggerFunc(func(format string, args ...any) {
			r.log.Debug("kafka-go", "text", fmt.Sprintf(format, args...))
		}),
	}
}
