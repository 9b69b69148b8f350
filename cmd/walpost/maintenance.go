package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/spf13/cobra"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/cli"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/ops"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/retry"
	"github.com/walpost/walpost/internal/status"
)

// longestMaintenance keeps alarms from being forgotten.
const longestMaintenance = 4 * time.Hour

func newMaintenanceCommand(a *app) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "maintenance",
		Short: "Announce planned work so that delays raise no alerts",
		Long: `During a maintenance window, "walpost status" does not count delays as problems, and the
metric walpost_maintenance is 1 for use in alert rules. Gaps, a lost slot and refused
events are still reported.`,
		Args: noCommand,
		RunE: showHelp,
	}
	var last time.Duration
	var reason string
	var plan bool
	start := &cobra.Command{
		Use:     "start [flags]",
		Short:   "Start a maintenance window, or change its end",
		Example: `  walpost maintenance start --for 30m --reason "broker upgrade"`,
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.startMaintenance(cmd.Context(), last, reason, plan)
		},
	}
	start.Flags().DurationVar(&last, "for", time.Hour, "length of the window, at most 4h")
	start.Flags().StringVar(&reason, "reason", "", "description of the work, shown by \"walpost status\"")
	start.Flags().BoolVar(&plan, "plan", false, "show what would happen without changing anything")
	stop := &cobra.Command{
		Use:     "stop",
		Short:   "Close the maintenance window early",
		Long:    `Close the maintenance window and wait until the relay has noticed.`,
		Example: `  walpost maintenance stop`,
		Args:    noArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return a.stopMaintenance(cmd.Context()) },
	}
	config.AddFlags(stop.Flags(), func(o *config.Option) bool { return o.Name == "admin.listen" })
	cmd.AddCommand(start, stop)
	return cmd
}

func (a *App) startMaintenance(ctx context.Context, last time.Duration, reason string, plan bool) error {
	if last <= 0 || last > longestMaintenance {
		return cli.UsageError(fmt.Sprintf("--for %s: an alarm that is silent for long is forgotten", last), "give it up to 4h, and start it again when the work takes longer")
	}
	if err := needReason(reason, plan); err != nil {
		return err
	}
	op := operation{reason: reason, plan: []string{"announce maintenance for " + last.String()}}
	if plan {
		return a.printSteps(op.plan)
	}
	return a.onMaintenance(ctx, op, func(ctx context.Context, conn *pgx.Conn, cfg *config.Config) (string, error) {
		slot := cfg.Postgres.Slot
		if err := checkpoint.StartMaintenance(ctx, conn, slot, last, reason, operator()); err != nil {
			return "", err
		}
		m, err := checkpoint.ReadMaintenance(ctx, conn, slot)
		if err != nil || m == nil {
			return "maintenance is announced", err
		}
		return "maintenance is announced until " + m.Until.UTC().Format(time.RFC3339), nil
	})
}

func (a *App) stopMaintenance(ctx context.Context) error {
	op := operation{plan: []string{"end the maintenance"}}
	return a.onMaintenance(ctx, op, func(ctx context.Context, conn *pgx.Conn, cfg *config.Config) (string, error) {
		stopped, err := checkpoint.StopMaintenance(ctx, conn, cfg.Postgres.Slot)
		if err == nil && !stopped {
			return "", &cli.Exit{Code: cli.Findings, Err: errors.New("no maintenance is announced"), HintText: "it may have come to its end"}
		}
		if err == nil {
			err = relayKnows(ctx, conn, cfg)
		}
		return "maintenance has ended", err
	})
}

// A relay reads each second whether announced maintenance has ended.
const (
	relayReads = 3 * time.Second  // surely
	relayWait  = 10 * time.Second // for one that answers, and is late
)

// relayKnows waits until the relay knows that maintenance has ended. One on another machine
// cannot be asked. It knows once it had the time to read it, if PostgreSQL answers still.
func relayKnows(ctx context.Context, conn *pgx.Conn, cfg *config.Config) error {
	for began := time.Now(); ; {
		live := status.AskInstance(ctx, cfg.Admin.Listen, cfg.Postgres.Slot)
		waited := time.Since(began)
		switch {
		case live != nil && live.Maintenance == nil:
			return nil
		case live == nil && waited > relayReads && conn.Ping(ctx) == nil:
			return nil
		case live == nil && waited > relayReads, waited > relayWait:
			return &cli.Exit{
				Code: cli.Failure, Err: errors.New("the maintenance has ended, and the relay may not know it: it does not reach PostgreSQL"),
				HintText: "restart the relay: else it calls delays announced until the end that was planned",
			}
		}
		if err := retry.Wait(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}

func (a *App) onMaintenance(ctx context.Context, op operation, do func(ctx context.Context, conn *pgx.Conn, cfg *config.Config) (string, error)) error {
	cfg, err := a.Load(config.NeedPostgres)
	if err != nil {
		return err
	}
	if cfg.Postgres.Shares > 1 {
		return a.inShares(sharesOf(cfg), func() error { return a.onMaintenance(ctx, op, do) })
	}
	conn, err := a.operatorConn(ctx, cfg, "maintenance")
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	a.warnOfUnknownSlot(ctx, conn, cfg)
	return a.operate(ctx, conn, cfg.Postgres.Slot, op, func(ctx context.Context, _ string) (string, error) {
		outcome, err := do(ctx, conn, cfg)
		if errors.Is(err, checkpoint.ErrNoStore) {
			return "", &cli.Exit{Code: cli.Usage, Err: err, HintText: `"walpost init" makes the table; "walpost init --grant-relay ROLE" grants the privileges`}
		}
		if _, said := errors.AsType[*cli.Exit](err); err != nil && !said {
			return "", ops.Exit(pg.Describe(err))
		}
		return outcome, err
	})
}
