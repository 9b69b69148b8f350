package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/command/recovercmd"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/slot"
)

// maxHourlyRestarts ends the restarts of instances that keep failing on a slot which the catalog shows as usable.
const maxHourlyRestarts = 5

// recoversSlot reports whether postgres.on_lost_slot: recover applies to the relay.
func recoversSlot(cfg *config.Config) bool {
	return cfg.Postgres.OnLostSlot == config.LostSlotRecover && cfg.Source != config.SourcePoll && cfg.Sink == config.SinkKafka
}

// relayRecovering calls run again after recreating a lost slot. Each run is a new instance, exactly as after
// "walpost recover" and a restart.
func (a *app) relayRecovering(ctx context.Context, cfg *config.Config, log *zap.Logger, run func() error) error {
	began := time.Now()
	for restarts := 0; ; restarts++ {
		cause := run()
		if time.Since(began) > time.Hour {
			began, restarts = time.Now(), 0
		}
		lost := errors.Is(cause, slot.ErrNotFound) || errors.Is(cause, slot.ErrLost)
		if !lost || ctx.Err() != nil || restarts == maxHourlyRestarts {
			return cause
		}
		err := a.recoverSlot(ctx, cfg, log, cause)
		if ctx.Err() != nil {
			log.Info("stopped")
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// recoverSlot answers probes and repeats the recovery until the slot is usable or an operator is needed.
func (a *app) recoverSlot(ctx context.Context, cfg *config.Config, log *zap.Logger, cause error) error {
	begun := &problem.Error{Err: cause, HintText: "no action is needed: the relay is recreating the slot, which waits for open transactions"}
	w, err := newWaiting(context.WithoutCancel(ctx), cfg, log, a.CompleteHint, a.page, relay.ReasonOf(cause), begun)
	if err != nil {
		return err
	}
	defer w.end()
	recovery := recovercmd.Automatic{App: a.App, Config: cfg, Log: log}
	pauses := retry.Backoff{Min: time.Second, Max: 5 * time.Second}
	var logged time.Time
	for {
		obstacle := recovery.Attempt(ctx)
		if obstacle == nil {
			return nil
		}
		err := &problem.Error{
			Code: cli.Decision, Err: fmt.Errorf("%w; it was not recreated automatically: %w", cause, obstacle),
			HintText: problem.HintOr(obstacle, problem.Hint(cause)),
		}
		reason := health.TwoPrimaries // a process that stays alive outwaits them, as one that is restarted does
		if postponed, ok := errors.AsType[*recovercmd.Postponed](obstacle); ok {
			reason = postponed.Reason
		} else if !cfg.Relay.StayAlive || !errors.Is(obstacle, pg.ErrTwoPrimaries) {
			return err
		}
		w.failed(reason.String(), err)
		if time.Since(logged) > time.Minute {
			logged = time.Now()
			log.Warn("waiting to recreate the lost slot", zap.Stringer("reason", reason), zap.Error(err), zap.String("hint", err.HintText))
		}
		if d, err := a.Gatherer(cfg).Decision(ctx); err == nil {
			w.saw(d)
		}
		if err := retry.Wait(ctx, pauses.Next()); err != nil {
			return err
		}
	}
}
