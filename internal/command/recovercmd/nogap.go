package recovercmd

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/diagnose/status"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// noGap is the answer where no gap is known, and the slot is there or the relay polls.
func (r *recovering) noGap(ctx context.Context) error {
	if answer, err := r.Source.NoGapAnswer(ctx, r.Conn); err != nil {
		return err
	} else if answer != "" {
		return r.Say(answer)
	}
	if _, err := catalog.CheckPublication(ctx, r.SlotConn, r.Config.Postgres.Publication, r.tables); err != nil { // events may be missing soon
		return err
	}
	live := status.FetchLive(ctx, r.Config.Admin.Listen, r.info)
	if live != nil && live.HasUnwrittenGap() && live.Protection.Checkpoint != nil {
		return &problem.Error{Code: cli.Findings, Err: errors.New(words.OrUnknown(words.OrEmpty(live.Detail))), Fix: live.Remedy()}
	}
	if live != nil && live.StillLooking() {
		return &problem.Error{
			Code: cli.Failure, Err: errors.New("the relay is still checking whether events are missing in Kafka: " + words.OrUnknown(words.OrEmpty(live.Detail))),
			Fix: problem.Do("run this again in a moment; %q shows the relay's state", walpost.Status),
		}
	}
	if err := r.unseen(ctx); err != nil {
		return err
	}
	return r.Say(noGapText(r.info, live))
}

// noGapText does not call Kafka complete while events may wait in the slot. They are no gap, and recover does not bring them.
func noGapText(info *slot.Info, live *diagnose.Status) string {
	none, ask := "no gap is open, so recover has nothing to publish; but ", fmt.Sprintf("; %q shows the next step", walpost.Status)
	switch {
	case live != nil && live.State == string(health.Holding):
		return none + "events are waiting, because the relay is stalled: " + strings.ReplaceAll(words.OrUnknown(words.OrEmpty(live.Detail)), "\n", " ") + ask
	case !info.Active:
		return none + "no relay is reading the slot, and events may be waiting in it" + ask
	}
	return "nothing is known to be missing in Kafka"
}

// A relay notes what a partition has lost only when that has a leader again, and up to a minute later. Until then there is no
// gap, and that proves nothing.

// unseen is an error while a partition that was written does not show that it has its records.
func (r *recovering) unseen(ctx context.Context) error {
	if r.Config.Sink != config.SinkKafka {
		return nil
	}
	left, err := r.Checkpoint(ctx)
	if err != nil || left == nil {
		return err
	}
	had := command.HadRecords(left)
	if len(had) == 0 {
		return nil
	}
	if deleted, _ := checkpoint.ReadDeletedTopics(ctx, r.Conn, r.Config.Postgres.Slot); len(deleted) > 0 {
		return &problem.Error{Code: cli.Findings, Err: command.ProblemsOf(diagnose.DeletedTopics(deleted))}
	}
	if len(r.Config.Kafka.Brokers) == 0 {
		r.Note("cannot check whether all partitions still have their records: kafka.brokers is not set")
		return r.unavailable(ctx)
	}
	kafka, err := r.KafkaReader()
	if err != nil {
		return err
	}
	lost, err := command.LostTopic(ctx, kafka, had, left.TopicIDs)
	if e, ok := errors.AsType[*client.Error](err); ok {
		return &problem.Error{Code: cli.Findings, Err: errors.New(command.NotKnownYet + e.Error()), Fix: e.Remedy()}
	}
	if err != nil {
		return &problem.Error{
			Code: cli.Failure, Err: fmt.Errorf(command.NotKnownYet+"no gap is recorded, and Kafka did not respond to this command: %w", err),
			Fix: problem.Do("check kafka.brokers and the login, and run this again; %q shows the relay's state", walpost.Status),
		}
	}
	if lost != "" {
		return &problem.Error{
			Code: cli.Findings, Err: fmt.Errorf("topic %q has lost records, and no relay has recorded the gap yet", lost),
			Fix: problem.Do("run this again in a minute. If the error persists, start or restart %q, and check that kafka.brokers points to the relay's cluster",
				walpost.Run),
		}
	}
	return nil
}

// unavailable is an error while events wait in quarantine for a partition that takes nothing.
func (r *recovering) unavailable(ctx context.Context) error {
	q, err := r.Quarantine(ctx)
	if err != nil {
		return err
	}
	for _, reason := range q.Reasons {
		if reason.Reason == sink.Unavailable {
			return &problem.Error{Code: cli.Findings, Err: errors.New(command.NotKnownYet + diagnose.Meaning(&reason)),
				Fix: problem.Do("%q shows how to restore the partition; then run this again", walpost.Status)}
		}
	}
	return nil
}
