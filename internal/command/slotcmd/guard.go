package slotcmd

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/diagnose/status"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/guard"
	"github.com/walpost/walpost/slot"
)

// "walpost guard" watches retained WAL, and releases the slot where the configuration allows it.

// watch looks again and again, and shows what has changed.
func (r *slotRun) watch(ctx context.Context, once bool) error {
	tick := time.NewTicker(r.Config.Postgres.PollInterval)
	defer tick.Stop()
	if risk := r.info.IdleRisk(); risk != nil {
		r.Warn(risk.Text, risk.Remedy())
	}
	said := guard.Stage(-1)
	for {
		v := guard.Judge(status.GuardInput(ctx, r.Conn, r.Config, r.info))
		if v.Stage != said {
			if err := printVerdict(r.App, &v, r.info); err != nil {
				return err
			}
			said = v.Stage
		}
		err := slot.CheckSlot(r.info, r.SlotConn.Config().Database)
		if err == nil && v.Releases() && r.Config.Guard.OnCritical == config.GuardRelease {
			return r.release(ctx, &v)
		}
		if once {
			if err == nil && v.Stage >= guard.Urgent {
				err = &problem.Error{Text: diagnose.WALText(r.info, &v), Fix: v.Hint(r.info)}
			}
			if err != nil {
				return &problem.Error{Code: cli.Findings, Err: err}
			}
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		if r.info, err = slot.Inspect(ctx, r.SlotConn, r.info.Name); err != nil {
			return err
		}
	}
}

// release lets the server forget the WAL. What it had is noted as a gap first, which the next
// relay fills from the table.
func (r *slotRun) release(ctx context.Context, v *guard.Verdict) error {
	if err := r.idle(ctx); err != nil {
		return err
	}
	schema, err := checkpoint.ReadSchema(ctx, r.Conn)
	if err != nil {
		return pg.Describe(err)
	}
	if err := schema.CheckRelay(); err != nil { // the gap cannot be recorded
		return &problem.Error{Code: cli.Findings, Err: fmt.Errorf("%s; the WAL was not released: %w", diagnose.WALText(r.info, v), err), Fix: problem.RemedyOf(err)}
	}
	exit := func(err error) error {
		if why, refused := errors.AsType[guard.Refusal](err); refused {
			return &problem.Error{Code: cli.Findings, Err: errors.New(diagnose.WALText(r.info, v) + "; the WAL was not released: " + why.Error()), Fix: v.Hint(r.info)}
		}
		return err
	}
	selected, err := r.Outbox.Select(ctx, r.Conn)
	if err != nil {
		return err
	}
	plan, err := guard.PlanRelease(ctx, r.SlotConn, r.Conn, r.info, selected.Tables)
	if err != nil {
		return exit(err)
	}
	op := command.Operation{Reason: "guard.on_critical is release", Plan: []string{
		fmt.Sprintf("record a gap, so that events committed between %s and %s are backfilled from the table", plan.From, plan.To),
		"advance slot " + strconv.Quote(r.info.Name) + " to " + plan.To.String() + ", which releases up to " + words.Size(r.info.RetainedBytes) + " of WAL",
	}}
	// A relay that begins to stop does not interrupt its release.
	return r.Operate(context.WithoutCancel(ctx), op, func(ctx context.Context, _ string) (string, error) {
		if err := plan.Release(ctx, v); err != nil {
			return "", exit(err)
		}
		if err := r.stillHeld(ctx); err != nil {
			return "", err
		}
		return fmt.Sprintf("slot %q is at %s; the next relay backfills the skipped events from the table", r.info.Name, plan.To), nil
	})
}

// stillHeld is an error where a release has made no room. The server keeps the WAL from the last moment on of which it has
// noted which transactions ran.
func (r *slotRun) stillHeld(ctx context.Context) error {
	now, err := slot.Inspect(ctx, r.SlotConn, r.info.Name)
	if err != nil {
		return err
	}
	v := guard.Judge(guard.Input{Slot: now, Budget: int64(r.Config.Guard.WALBudget), Before: guard.Release})
	if v.Stage < guard.Release || v.Fault != guard.Transaction {
		return nil
	}
	text, hint := "the slot is advanced, but "+diagnose.WALText(now, &v), "run this again in a minute"
	if p := now.RestartPinner; p != nil {
		text, hint = text+"; "+diagnose.Pinner(p), p.End()+"; then "+hint
	}
	return &problem.Error{Code: cli.Findings, Err: errors.New(text), Fix: problem.Plain(hint)}
}

// ReleaseForRelay releases the slot, unless another instance has just done that.
func ReleaseForRelay(ctx context.Context, a *command.App, log *zap.Logger) error {
	// The session opens even if the relay is stopping.
	return onSlot(context.WithoutCancel(ctx), a, &Options{}, func(r *slotRun, _ context.Context) error { return r.releaseOnce(ctx, log) })
}

func (r *slotRun) releaseOnce(ctx context.Context, log *zap.Logger) error {
	// A second instance ends at its next look, too. The lock lets one of the two go first.
	for deadline := time.Now().Add(r.Config.Postgres.PollInterval*3/2 + 5*time.Second); ; {
		first, err := guard.GoesFirst(ctx, r.Conn, r.info.Name)
		if err != nil {
			return err
		}
		inUse := r.idle(ctx)
		if inUse == nil && !first {
			inUse = errors.New("another instance is releasing it")
		}
		if r.info == nil {
			return inUse
		}
		if err := slot.CheckSlot(r.info, r.SlotConn.Config().Database); err != nil {
			return err
		}
		v := guard.Judge(guard.Input{Slot: r.info, Budget: int64(r.Config.Guard.WALBudget), Before: guard.Release})
		switch {
		case !v.Releases():
			return nil
		case inUse == nil:
			log.Warn("retained WAL has reached its limit; releasing it if the table still has all unpublished events", zap.String("detail", v.String()))
			return r.release(ctx, &v)
		case time.Now().After(deadline):
			return inUse
		}
		time.Sleep(100 * time.Millisecond)
	}
}
