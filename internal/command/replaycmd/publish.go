package replaycmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/pg"
)

// The publishing of a replay, with progress that is saved for --resume.

// publish does what the plan says.
func (r *replaying) publish(ctx context.Context, name string) (string, error) {
	selection, err := json.Marshal(r.sel)
	if err != nil {
		return "", err
	}
	state := checkpoint.Replay{Run: name, Slot: r.Config.Postgres.Slot, Selection: selection}
	if r.before != nil {
		state = *r.before
	}
	if err := lockRun(ctx, r.source.Conn, name); err != nil {
		return "", err
	}
	resumable := true
	if err := state.Save(ctx, r.Conn); errors.Is(err, checkpoint.ErrNoStore) {
		resumable = false
		r.Warn("this run cannot be resumed: "+err.Error(), problem.Do("%q creates walpost.replay; %q grants the privileges", walpost.Init, walpost.InitGrantRelay))
	} else if err != nil {
		return "", pg.Describe(err)
	}
	r.Note("run " + name)
	progress := cli.NewProgress(r.Stderr, nil)
	defer progress.End()
	run := &Run{
		Name: name, Source: &r.source, ToTopic: r.sel.ToTopic, Rate: r.flags.Rate, From: r.place(), Events: state.Events, Progress: progress,
		KeepAggregateType: r.sel.KeepAggregateType,
		Save: func(ctx context.Context, at Place, events int64, finished bool) error {
			if err := r.alone(ctx, true); err != nil {
				return err
			}
			state.Table, state.Place, state.Events, state.Finished = at.Table, at.Row, events, finished
			if !resumable {
				return nil
			}
			return state.Save(ctx, r.Conn)
		},
	}
	of := state.Events + r.plan.Events
	run.Show = func(events int64, waits string) {
		if waits != "" {
			progress.Note("Kafka is not accepting records: " + waits)
		}
		progress.Show("republished", events, of)
	}
	k, err := r.NewSink("replay", run.Acked)
	if err != nil {
		return "", &problem.Error{Code: cli.Usage, Err: err}
	}
	run.Sink = k
	sending, stop := context.WithCancel(context.WithoutCancel(ctx))
	ended := make(chan error, 1)
	go func() { ended <- k.Run(sending) }()
	err = run.Do(ctx)
	stop()
	if failed := <-ended; err == nil {
		err = failed
	}
	progress.End()
	if e := command.Coded(err); e != nil && e.Code == cli.Decision {
		return "", e // a relay has started: to resume would not help
	}
	const startOver = "replay the same selection without --resume; events that were already republished are sent again"
	if errors.Is(err, errLost) {
		return "", &problem.Error{Code: cli.Findings, Err: err, Fix: problem.Plain(startOver)}
	}
	if err == nil && state.Events < of {
		return "", &problem.Error{
			Code: cli.Findings,
			Err:  fmt.Errorf("only %d of %d events were republished: the other rows were deleted, updated or moved during the replay, for example by VACUUM FULL", state.Events, of),
			Fix:  problem.Plain(startOver),
		}
	}
	if err == nil {
		outcome := fmt.Sprintf("%s republished; the walpost-replay header is %s", words.Plural(state.Events, "event"), name)
		if n := r.plan.Newer; n != nil {
			outcome += fmt.Sprintf("; %s were skipped: %s", n, r.plan.later())
		}
		return outcome, nil
	}
	hint := problem.Do("continue with: %s", walpost.ReplayResume.With(name))
	if r.Config.Retention.Published > 0 {
		hint = hint.Then("until then cleanup may delete rows that the run has not published yet")
	}
	if !resumable {
		hint = nil
	}
	if errors.Is(err, ErrInterrupted) {
		return "", &problem.Error{Code: cli.Failure, Err: fmt.Errorf("stopped after %d of %d events", state.Events, of), Fix: hint}
	}
	if first := problem.RemedyOf(err); first != nil {
		hint = first.Then("then %s", hint)
		if resumable {
			hint = hint.Then("the events of the run's last few seconds will be sent again")
		}
	}
	return "", &problem.Error{Code: cli.Failure, Err: err, Fix: hint}
}
