package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/walpost/walpost/internal/cli"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/guard"
	"github.com/walpost/walpost/internal/health"
	"github.com/walpost/walpost/internal/ops"
	"github.com/walpost/walpost/internal/rows"
	"github.com/walpost/walpost/internal/status"
	"github.com/walpost/walpost/slot"
)

func newGuardCommand(a *app) *cobra.Command {
	var once bool
	cmd := &cobra.Command{
		Use:   "guard [flags]",
		Short: "Monitor retained WAL while no relay is running",
		Long: `Report how close retained WAL is to its limit (max_slot_wal_keep_size or
guard.wal_budget), when it will get there, and what retains it. A running relay reports
the same through "walpost status" and its metrics. Exit code 3 means that you must act
now.`,
		Example: `  walpost guard --once --guard-wal-budget 50GiB
  walpost guard --once --guard-on-critical release`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return a.guard(cmd.Context(), once, a.printVerdict) },
	}
	cmd.Flags().BoolVar(&once, "once", false, "check once and exit, for example from cron")
	config.AddFlags(cmd.Flags(), func(o *config.Option) bool { return o.Name == "guard.wal_budget" || o.Name == "guard.on_critical" })
	return cmd
}

// guard looks again and again, and shows what has changed.
func (a *App) guard(ctx context.Context, once bool, show func(*guard.Verdict, *slot.Info) error) error {
	r, done, err := a.onSlot(ctx, &slotFlags{})
	if err != nil {
		return err
	}
	defer done()
	tick := time.NewTicker(r.cfg.Postgres.PollInterval)
	defer tick.Stop()
	if risk := r.info.IdleRisk(); risk != nil {
		a.warn(risk.Text, risk.HintText)
	}
	said := guard.Stage(-1)
	for {
		v := guard.Judge(status.GuardInput(ctx, r.checkpointConn, r.cfg, r.info))
		if v.Stage != said {
			if err := show(&v, r.info); err != nil {
				return err
			}
			said = v.Stage
		}
		err := slot.CheckSlot(r.info, r.conn.Config().Database)
		if err == nil && v.Releases() && r.cfg.Guard.OnCritical == config.GuardRelease {
			return r.release(ctx, &v)
		}
		if once {
			if err == nil && v.Stage >= guard.Urgent {
				err = &slot.Error{Text: health.WALText(r.info, &v), HintText: v.Hint(r.info)}
			}
			if err != nil {
				return &cli.Exit{Code: cli.Findings, Err: err}
			}
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		if r.info, err = slot.Inspect(ctx, r.conn, r.info.Name); err != nil {
			return ops.Exit(err)
		}
	}
}

// reportGuard is the JSON of a verdict.
type reportGuard struct {
	Stage       string   `json:"stage"`
	Limit       *string  `json:"limit"`      // the nearer one: slot or budget; null: there is none
	Used        *float64 `json:"used_ratio"` // used share of the limit
	SecondsLeft *float64 `json:"seconds_left"`
	HeldBy      *string  `json:"held_by"` // slot, transaction, other_slot, archiver, wal_keep_size; null: nothing does
}

func newReportGuard(v *guard.Verdict) reportGuard {
	r := reportGuard{Stage: v.Stage.String(), Limit: known(v.Limit), HeldBy: known(string(v.Fault))}
	if v.Limit != "" {
		r.Used = &v.Share
	}
	if v.Left >= 0 {
		r.SecondsLeft = new(v.Left.Seconds())
	}
	return r
}

func (a *app) printVerdict(v *guard.Verdict, i *slot.Info) error {
	if a.json() {
		return cli.WriteJSON(a.stdout, newReportGuard(v))
	}
	_, err := fmt.Fprintf(a.stdout, "%s: %s\n", v.Stage, health.WALText(i, v))
	return err
}

// release lets the server forget the WAL. What it had is noted as a gap first, which the next
// relay fills from the table.
func (r *slotRun) release(ctx context.Context, v *guard.Verdict) error {
	if err := r.idle(ctx); err != nil {
		return err
	}
	exit := func(err error) error {
		if why, refused := errors.AsType[guard.Refusal](err); refused {
			return &cli.Exit{Code: cli.Findings, Err: errors.New(health.WALText(r.info, v) + "; it is not let go: " + why.Error()), HintText: v.Hint(r.info)}
		}
		return ops.Exit(err)
	}
	plan, err := guard.PlanRelease(ctx, r.conn, r.checkpointConn, r.info, rows.SlotTables(r.cfg.Postgres.Tables))
	if err != nil {
		return exit(err)
	}
	op := operation{reason: "guard.on_critical is release", plan: []string{
		fmt.Sprintf("note that events committed between %s and %s are to be published from the table", plan.From, plan.To),
		"advance slot " + strconv.Quote(r.info.Name) + " to " + plan.To.String() + ", which lets up to " + health.Size(r.info.RetainedBytes) + " of WAL go",
	}}
	// A relay that begins to stop does not interrupt its release.
	return r.app.operate(context.WithoutCancel(ctx), r.checkpointConn, r.info.Name, op, func(ctx context.Context, _ string) (string, error) {
		if err := plan.Release(ctx, v); err != nil {
			return "", exit(err)
		}
		if err := r.stillHeld(ctx); err != nil {
			return "", err
		}
		return fmt.Sprintf("slot %q is at %s; the next relay publishes from the table what it had", r.info.Name, plan.To), nil
	})
}

// stillHeld is an error where a release has made no room. The server keeps the WAL from the last moment on of which it has
// noted which transactions ran.
func (r *slotRun) stillHeld(ctx context.Context) error {
	now, err := slot.Inspect(ctx, r.conn, r.info.Name)
	if err != nil {
		return ops.Exit(err)
	}
	v := guard.Judge(guard.Input{Slot: now, Budget: int64(r.cfg.Guard.WALBudget), Before: guard.Release})
	if v.Stage < guard.Release || v.Fault != guard.Transaction {
		return nil
	}
	text, hint := "the slot is advanced, but "+health.WALText(now, &v), "run this again in a minute"
	if p := now.RestartPinner; p != nil {
		text, hint = text+"; "+health.Pinner(p), p.End()+"; then "+hint
	}
	return &cli.Exit{Code: cli.Findings, Err: errors.New(text), HintText: hint}
}
