package command

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/logging"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/diagnose/status"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// RefuseInDoubt stops a command that would publish from a database that may be a clone. It returns the checkpoint,
// or nil if there is none or it cannot be read.
func (s *Session) RefuseInDoubt(ctx context.Context) (*checkpoint.Checkpoint, error) {
	last, _ := s.Checkpoint(ctx)
	if err := relay.InDoubt(last); err != nil {
		return nil, &problem.Error{Code: cli.Decision, Err: err}
	}
	return last, nil
}

// QueryRelay returns the state of the relay that runs, in this process or at admin.listen, or nil if none answers.
func (s *Session) QueryRelay(ctx context.Context, info *slot.Info) *diagnose.Status {
	if s.Running != nil {
		return new(diagnose.StatusFrom(s.Running.Snapshot(), s.RelayFlags))
	}
	return status.FetchLive(ctx, s.Config.Admin.Listen, info)
}

// stallReasons keep a relay from carrying out a command's request.
var stallReasons = []string{"standby_missing", "standby_behind", "kafka_unreachable", "kafka_refuses", "kafka_silent", "routing_differs", sink.Unavailable, sink.NotKept}

// RelayStall returns what the relay is waiting for: a standby, Kafka, or room in the quarantine. It returns nil if the
// relay is not stalled or does not answer.
func (s *Session) RelayStall(ctx context.Context) error {
	info, err := slot.Inspect(ctx, s.SlotConn, s.Config.Postgres.Slot)
	if err != nil {
		return nil
	}
	live := s.QueryRelay(ctx, info)
	if live == nil || !slices.Contains(stallReasons, words.OrEmpty(live.Reason)) {
		return nil
	}
	if list := ProblemsOf(live.Faults()); len(list) > 0 {
		return list[0]
	}
	return nil
}

// OwnRelayConfig returns the configuration for a relay in this process, or nil if another relay is running. It is an
// error if that relay would publish events twice, or to other topics or another cluster than the last one.
func (s *Session) OwnRelayConfig(ctx context.Context) (*config.Config, error) {
	info, err := s.Source.Inspect(ctx, s.SlotConn)
	if err != nil {
		return nil, err
	}
	users, err := slot.KnownUsers(ctx, s.SlotConn, s.Config.Postgres.Slot)
	mayPublish := func(u slot.User) bool { return !status.RefusesRouting(ctx, s.SlotConn, s.Config.Postgres.Slot, u) }
	if err != nil || info.Active || slices.ContainsFunc(users, mayPublish) {
		return nil, err
	}
	next, err := ReplacedBy(ctx, s.SlotConn, info)
	if err != nil {
		return nil, err
	}
	if next != "" {
		return nil, &problem.Error{
			Code: cli.Decision, Err: fmt.Errorf("slot %q replaced slot %q: a relay on the old slot would republish the events that the new one has published", next, info.Name),
			Fix: problem.Do("%q drops the old slot, and shows the next step if it has quarantined events", walpost.SlotDropNamed.With(info.Name)),
		}
	}
	if err := s.refuseRunningPeer(ctx); err != nil {
		return nil, err
	}
	cfg, err := s.Load(config.NeedPostgres | config.NeedSink)
	if err != nil {
		return nil, err
	}
	if cfg.Sink != config.SinkKafka {
		return nil, cli.UsageError(fmt.Sprintf("--sink %s publishes nothing", cfg.Sink), "omit --sink")
	}
	if err := s.RefuseNewKafka(ctx); err != nil {
		return nil, err
	}
	if err := s.RefuseOtherTopics(ctx); err != nil {
		return nil, err
	}
	return cfg, nil
}

// WithRelay calls wait, which waits for something that a relay does. If no relay is running, it runs one in this
// process until wait returns, and reports that with ownRelay.
func (s *Session) WithRelay(ctx context.Context, wait func(context.Context) (string, error)) (outcome string, ownRelay bool, err error) {
	schema, err := checkpoint.ReadSchema(ctx, s.Conn)
	if err != nil {
		return "", false, pg.Describe(err)
	}
	if err := schema.CheckRelay(); err != nil {
		return "", false, &problem.Error{Code: cli.Usage, Err: err}
	}
	cfg, err := s.OwnRelayConfig(ctx)
	if err != nil {
		return "", false, err
	}
	if cfg == nil {
		outcome, err = wait(ctx)
		return outcome, false, err
	}
	cfg.Admin.Listen = "" // the next relay's
	if cfg.Origin("log.level") == "default" {
		cfg.Log.Level = "warn"
	}
	if cfg.Origin("log.format") == "default" {
		cfg.Log.Format = logging.Notes
	}
	s.Note("no relay is running: this command uses the slot and publishes events until it is done")
	var failed error
	interrupted := false
	// The relay stops softly at a signal, which would end ctx at once.
	err = s.RunRelay(context.WithoutCancel(ctx), cfg, func(ctx context.Context) {
		outcome, failed = wait(ctx)
		interrupted = ctx.Err() != nil
	})
	switch {
	case err != nil && interrupted:
		return "", false, KeepExitCode(err)
	case err != nil && failed == nil:
		s.Warn(err.Error(), nil)
	}
	return outcome, true, failed
}

// NotDone ends a command whose request no relay has carried out in time. held is the answer of RelayStall, and more is a hint for where there is none.
func NotDone(what string, held error, more string) error {
	if held != nil {
		return &problem.Error{Code: cli.Failure, Err: fmt.Errorf("%s: %w", what, held), Fix: problem.RemedyOf(held).Then("the request remains queued")}
	}
	return &problem.Error{Code: cli.Failure, Err: errors.New(what),
		Fix: problem.Do("the request remains queued for the current or next relay; %s%q shows the progress", more, walpost.Status)}
}
