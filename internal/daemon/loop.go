package daemon

import (
	"context"
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/diagnose/status"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/health"
)

// steps are the parts of the actions that need servers.
type steps interface {
	// runInstance runs one instance to its end, and shows it on the endpoint meanwhile.
	runInstance(intake, hard context.Context, guardPause time.Duration, awaitedTable bool) Outcome
	// recoverSlot makes one attempt to recreate the slot that the last instance has lost.
	recoverSlot(context.Context) Outcome
	releaseWAL(context.Context) Outcome
	inspect(context.Context) (status.Decision, error)
}

// loop carries out the actions of Next.
type loop struct {
	steps    steps
	policy   Policy
	endpoint *Endpoint
	log      *zap.Logger

	history History
	last    Outcome

	warned   string // the subject of the last warning
	warnedAt time.Time
}

// run returns the error with which the process exits. The end of intake drains an instance, and hard ends it at once.
func (l *loop) run(intake, hard context.Context) error {
	action := Action{Verb: Run}
	for {
		began := time.Now()
		l.last = l.perform(intake, hard, action)
		l.last.Took = time.Since(began)
		l.last.Stopping = intake.Err() != nil
		l.history = l.history.With(l.last)
		action = Next(l.last, l.history, l.policy)
		if action.Verb == Exit {
			break
		}
		l.report(action)
		if err := l.endpoint.Listen(); err != nil {
			return err
		}
	}
	if action.Err == nil {
		l.log.Info("stopped")
	}
	if cli.ExitCode(action.Err) == cli.Decision {
		return problem.WithHint(action.Err, problem.RemedyOf(action.Err).With(recoverOffline))
	}
	return action.Err
}

// recoverOffline adds --offline to a command that would wait for the exiting relay to backfill.
func recoverOffline(c walpost.Command) walpost.Command {
	needsNoRelay := slices.ContainsFunc([]string{"offline", "plan", "confirm", "give-up"}, func(flag string) bool {
		_, found := c.Flag(flag)
		return found
	})
	if c.Name() != walpost.Recover.Name() || needsNoRelay {
		return c
	}
	return c.And(walpost.RecoverOffline)
}

// perform carries out one action.
func (l *loop) perform(intake, hard context.Context, action Action) Outcome {
	switch action.Verb {
	case Wait:
		return l.awaitOperator(intake, action.Delay)
	case Release:
		return l.steps.releaseWAL(intake)
	case Recover:
		return l.attemptRecovery(intake, action.Delay)
	}
	if retry.Wait(intake, action.Delay) != nil {
		return Outcome{Result: Stopped}
	}
	return l.steps.runInstance(intake, hard, action.GuardPause, l.history.AwaitedTable)
}

// report shows and logs why an action follows the last outcome.
func (l *loop) report(action Action) {
	o := l.last
	switch {
	case action.Verb == Wait:
		l.endpoint.showWait(diagnose.ForOperator, o.Reason, o.Err)
		l.log.Error("waiting for an operator", o.logFields()...)
	case action.Verb == Release:
		l.endpoint.showWait(diagnose.ForRelease, o.Reason, problem.WithHint(o.Err, "wait until the relay has released the WAL and restarted"))
	case o.Result == SlotLost:
		const hint = "no action is needed: the relay is recreating the slot, which waits for open transactions"
		l.endpoint.showWait(diagnose.ForNewSlot, o.Reason, problem.WithHint(o.Err, hint))
	case action.Verb == Recover:
		l.endpoint.showWait(diagnose.ForObstacle, o.Reason, o.Err)
		l.warn("waiting to recreate the lost slot", o.Reason.String())
	case o.Result == Unreachable:
		l.endpoint.showWait(diagnose.ForStart, o.Reason, o.Err)
		l.log.Warn("cannot start yet", zap.Error(o.Err), zap.Duration("retry_in", action.Delay))
	case o.Result == NoTable, o.Result == TableUnfit:
		l.endpoint.showWait(diagnose.ForStart, o.Reason, o.Err)
		l.warn("waiting for an outbox table", o.Err.Error())
	case o.Result == Replaced:
		l.endpoint.showStart()
		l.log.Warn("restarting as a standby", zap.Error(o.Err))
	case o.Result == ReleaseFailed:
		l.endpoint.showStart()
		l.log.Error("cannot release retained WAL", zap.Error(o.Err), zap.Duration("retry_in", action.GuardPause),
			zap.String("hint", "fix the fault that stalls the relay, or raise max_slot_wal_keep_size if there is enough disk space"))
	default:
		l.endpoint.showStart()
	}
}

// warn logs the last outcome. Retries repeat the same subject only once a minute.
func (l *loop) warn(message, subject string) {
	if l.history.Retries > 1 && subject == l.warned && time.Since(l.warnedAt) < time.Minute {
		return
	}
	l.warned = subject
	l.warnedAt = time.Now()
	l.log.Warn(message, l.last.logFields()...)
}

func (o Outcome) logFields() []zap.Field {
	return []zap.Field{zap.Stringer("reason", o.Reason), zap.Error(o.Err), zap.Stringer("hint", problem.RemedyOr(o.Err, problem.Do("run %q", walpost.Status)))}
}

// attemptRecovery tries to recreate the slot after a delay, and shows what PostgreSQL makes the attempt wait for.
func (l *loop) attemptRecovery(ctx context.Context, delay time.Duration) Outcome {
	if delay > 0 {
		_, _ = l.inspect(ctx) // only for the metrics
	}
	if retry.Wait(ctx, delay) != nil {
		return Outcome{Result: Stopped}
	}
	return l.steps.recoverSlot(pg.OnWait(ctx, func(why *pg.Error) {
		reason := health.SlotMissing
		if errors.Is(why, pg.ErrNoStandby) {
			reason = health.StandbyMissing
		}
		l.endpoint.showWait(diagnose.ForObstacle, reason, why)
		pg.TellWait(ctx, why)
	}))
}

// awaitOperator returns when a new instance may succeed. If only an instance can find the cause, that is after delay.
func (l *loop) awaitOperator(ctx context.Context, delay time.Duration) Outcome {
	notBefore := time.Now().Add(delay)
	for {
		switch pending, err := l.inspect(ctx); {
		case err != nil:
		case pending:
			notBefore = time.Time{}
		case !time.Now().Before(notBefore):
			return Outcome{Result: Resolved}
		}
		if retry.Wait(ctx, decisionInterval) != nil {
			return Outcome{Result: Stopped}
		}
	}
}

// inspect shows the slot and its gaps, and reports whether a new instance would certainly stop again.
func (l *loop) inspect(ctx context.Context) (pending bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, health.Silence)
	defer cancel()
	d, err := l.steps.inspect(ctx)
	if err == nil {
		l.endpoint.showSlot(d)
	}
	return d.Pending, err
}
