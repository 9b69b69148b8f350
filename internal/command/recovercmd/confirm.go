package recovercmd

import (
	"context"
	"fmt"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/gaphint"
)

// confirm closes the selected gaps if all of them are backfilled but unproven. Otherwise it changes nothing.
func (r *recovering) confirm(ctx context.Context) error {
	if len(r.flags.Gaps) > 0 {
		if err := r.choose(); err != nil {
			return err
		}
	}
	if len(r.gaps) == 0 && r.lacksSlot() {
		return &problem.Error{Code: cli.Decision, Err: fmt.Errorf("nothing was confirmed: %w", r.slotErr), Fix: problem.Do("run %q first", walpost.Recover)}
	}
	if len(r.gaps) == 0 {
		return r.Say("no gap is open, so there is nothing to confirm")
	}
	var plan []string
	for _, g := range r.gaps {
		if !g.Unproven() {
			return &problem.Error{Code: cli.Decision, Err: fmt.Errorf("nothing was confirmed: gap %d is not fully backfilled: %s", g.ID, gaphint.Describe(g)), Fix: gaphint.Remedy(g)}
		}
		plan = append(plan, fmt.Sprintf("close gap %d, which is backfilled, on the confirmation that none of its rows was deleted", g.ID))
	}
	return r.Operate(ctx, command.Operation{Plan: plan, Reason: r.flags.Confirm, GivesUp: true, OnlyPlan: r.flags.Plan}, func(ctx context.Context, _ string) (string, error) {
		for _, g := range r.gaps {
			switch closed, err := checkpoint.ConfirmGap(ctx, r.Conn, g, r.flags.Confirm); {
			case err != nil:
				return "", pg.Describe(err)
			case !closed:
				return "", &problem.Error{Code: cli.Findings, Err: fmt.Errorf("gap %d has changed, and was not confirmed", g.ID), Fix: problem.Do("run %q", walpost.Status)}
			}
		}
		return words.Plural(int64(len(r.gaps)), "gap") + " confirmed and closed: " + r.flags.Confirm, nil
	})
}
