package maintenancecmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/diagnose/status"
)

// longestMaintenance keeps alarms from being forgotten.
const longestMaintenance = 4 * time.Hour

// Start opens a maintenance window, or changes its end.
func Start(ctx context.Context, a *command.App, last time.Duration, reason string, plan bool) error {
	if last <= 0 || last > longestMaintenance {
		return cli.UsageError(fmt.Sprintf("--for %s is out of range for a maintenance window", last), "use a positive duration of at most 4h, and start the window again if the work takes longer")
	}
	if err := command.RequireReason(reason, plan); err != nil {
		return err
	}
	op := command.Operation{Reason: reason, Plan: []string{"open a maintenance window for " + last.String()}}
	if plan {
		return a.PrintSteps(op.Plan)
	}
	return operateInShares(ctx, a, op, func(ctx context.Context, s *command.Session) (string, error) {
		slot := s.Config.Postgres.Slot
		if err := checkpoint.StartMaintenance(ctx, s.Conn, slot, last, reason, command.Operator()); err != nil {
			return "", err
		}
		m, err := checkpoint.ReadMaintenance(ctx, s.Conn, slot)
		if err != nil || m == nil {
			return "the maintenance window is open", err
		}
		return "the maintenance window is open until " + m.Until.UTC().Format(time.RFC3339), nil
	})
}

// Stop closes the maintenance window, and waits until the relay has noticed.
func Stop(ctx context.Context, a *command.App) error {
	op := command.Operation{Plan: []string{"close the maintenance window"}}
	return operateInShares(ctx, a, op, func(ctx context.Context, s *command.Session) (string, error) {
		stopped, err := checkpoint.StopMaintenance(ctx, s.Conn, s.Config.Postgres.Slot)
		if err == nil && !stopped {
			return "", &problem.Error{Code: cli.Findings, Err: errors.New("no maintenance window is open"), Fix: problem.Plain("check whether the window has expired, or was opened for another slot")}
		}
		if err == nil {
			err = relayKnows(ctx, s.Conn, s.Config)
		}
		return "the maintenance window is closed", err
	})
}

// Acknowledge accepts the routing changes and automatic recoveries so far. Its entry in the operator log is its only effect.
func Acknowledge(ctx context.Context, a *command.App, reason string) error {
	if err := command.RequireReason(reason, false); err != nil {
		return err
	}
	op := command.Operation{Reason: reason, Plan: []string{"acknowledge the routing changes and automatic recoveries"}, GivesUp: true}
	return operateInShares(ctx, a, op, func(ctx context.Context, s *command.Session) (string, error) {
		changes, err := checkpoint.RoutingChanges(ctx, s.Conn, s.Config.Postgres.Slot)
		var texts []string
		for _, c := range changes {
			texts = append(texts, c.Text)
		}
		for _, f := range status.FindRecovery(ctx, s.Conn, s.Config.Postgres.Slot) {
			texts = append(texts, f.Text)
		}
		if len(texts) == 0 {
			return "there is no change to acknowledge", err
		}
		return "acknowledged: " + strings.Join(texts, ", "), err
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
				Code: cli.Failure, Err: errors.New("the maintenance window is closed, but the relay may not have noticed because it cannot reach PostgreSQL"),
				Fix: problem.Plain("restart the relay; otherwise it treats delays as expected until the window's planned end"),
			}
		}
		if err := retry.Wait(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}

// operateInShares carries out the operation in every share. An error of do that has no exit code is PostgreSQL's.
func operateInShares(ctx context.Context, a *command.App, op command.Operation, do func(context.Context, *command.Session) (string, error)) error {
	cfg, err := a.Load(config.NeedPostgres)
	if err != nil {
		return err
	}
	return a.RunShares(ctx, cfg, command.SharesOf(cfg), command.Spec{Purpose: "maintenance", NeedsStore: true}, func(s *command.Session) error {
		s.WarnOfUnknownSlot(ctx)
		return s.Operate(ctx, op, func(ctx context.Context, _ string) (string, error) {
			outcome, err := do(ctx, s)
			if problem.Code(err) == 0 {
				err = command.DescribeUnlessNoStore(err)
			}
			return outcome, err
		})
	})
}
