package ops

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/observe/status"
	"github.com/walpost/walpost/internal/pg"
)

// Maintenance windows, in which delays raise no alerts.

// longestMaintenance keeps alarms from being forgotten.
const longestMaintenance = 4 * time.Hour

func (a *App) StartMaintenance(ctx context.Context, last time.Duration, reason string, plan bool) error {
	if last <= 0 || last > longestMaintenance {
		return cli.UsageError(fmt.Sprintf("--for %s: an alarm that is silent for long is forgotten", last), "give it up to 4h, and start it again when the work takes longer")
	}
	if err := needReason(reason, plan); err != nil {
		return err
	}
	op := Operation{Reason: reason, Plan: []string{"announce maintenance for " + last.String()}}
	if plan {
		return a.PrintSteps(op.Plan)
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

func (a *App) StopMaintenance(ctx context.Context) error {
	op := Operation{Plan: []string{"end the maintenance"}}
	return a.onMaintenance(ctx, op, func(ctx context.Context, conn *pgx.Conn, cfg *config.Config) (string, error) {
		stopped, err := checkpoint.StopMaintenance(ctx, conn, cfg.Postgres.Slot)
		if err == nil && !stopped {
			return "", &problem.Error{Code: cli.Findings, Err: errors.New("no maintenance is announced"), HintText: "it may have come to its end"}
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
			return &problem.Error{
				Code: cli.Failure, Err: errors.New("the maintenance has ended, and the relay may not know it: it does not reach PostgreSQL"),
				HintText: "restart the relay: else it calls delays announced until the end that was planned",
			}
		}
		if err := retry.Wait(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}

func (a *App) onMaintenance(ctx context.Context, op Operation, do func(ctx context.Context, conn *pgx.Conn, cfg *config.Config) (string, error)) error {
	cfg, err := a.Load(config.NeedPostgres)
	if err != nil {
		return err
	}
	if cfg.Postgres.Shares > 1 {
		return a.InShares(SharesOf(cfg), func() error { return a.onMaintenance(ctx, op, do) })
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
			return "", &problem.Error{Code: cli.Usage, Err: err, HintText: `"walpost init" makes the table; "walpost init --grant-relay ROLE" grants the privileges`}
		}
		if _, said := errors.AsType[*problem.Error](err); err != nil && !said {
			return "", Exit(pg.Describe(err))
		}
		return outcome, err
	})
}
