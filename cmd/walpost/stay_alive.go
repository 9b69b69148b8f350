package main

import (
	"cmp"
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/relay"
)

// decisionInterval is how often a process that stays alive checks whether the operator has acted.
const decisionInterval = 2 * time.Second

// stayAlive calls run again where the process would exit with 4. In between it answers probes, metrics and the page.
// Each run is a new instance, exactly as after a restart.
func (a *app) stayAlive(ctx context.Context, cfg *config.Config, log *zap.Logger, run func() error) error {
	pauses := retry.Backoff{Min: decisionInterval, Max: time.Minute, Jitter: -1}
	for {
		began := time.Now()
		cause := run()
		if cli.ExitCode(cause) != cli.Decision || ctx.Err() != nil {
			return cause
		}
		if time.Since(began) > time.Minute {
			pauses.Reset()
		}
		reason := relay.ReasonOf(cause)
		w, err := newWaiting(context.WithoutCancel(ctx), cfg, log, a.CompleteHint, a.page, reason, cause)
		if err != nil {
			return err
		}
		log.Error("waiting for an operator", zap.String("reason", reason), zap.Error(cause), zap.String("hint", cmp.Or(problem.Hint(cause), `run "walpost status"`)))
		a.awaitDecision(ctx, cfg, w, pauses.Next())
		if w.end(); ctx.Err() != nil {
			log.Info("stopped")
			return nil
		}
	}
}

// awaitDecision returns when a new instance may succeed. Where only an instance can find the cause, that is after pause.
func (a *app) awaitDecision(ctx context.Context, cfg *config.Config, w *waiting, pause time.Duration) {
	g := a.Gatherer(cfg.ForShare(w.name))
	for notBefore := time.Now().Add(pause); ; {
		if d, err := g.Decision(ctx); err == nil {
			if w.saw(d); d.Pending {
				notBefore = time.Time{}
			} else if time.Now().After(notBefore) {
				return
			}
		}
		if retry.Wait(ctx, decisionInterval) != nil {
			return
		}
	}
}
