package ops

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"os/user"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/logging"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
)

// An operation is a change that an operator asks for: its plan is printed, and plan and outcome go to the operator log.

// Operation is what an operator tells walpost to do. --plan only prints the plan. Without
// it, the plan is printed first, and then carried out.
type Operation struct {
	Plan   []string // steps, each beginning with what is done
	Reason string
	// GivesUp says that the operation cannot be undone. It is refused when it cannot be
	// written to the operator log.
	GivesUp bool
	run     string // goes on with an earlier one; empty: a new one
}

// operated is the result of an operation, or only its plan.
type operated struct {
	Run    string   `json:"run,omitempty"` // names it in walpost.operator_log
	Plan   []string `json:"plan"`
	Result string   `json:"result,omitempty"`
}

// needReason is for operations that give something up: an operator may ask for the reason later.
func needReason(reason string, plan bool) error {
	if reason == "" && !plan {
		return cli.UsageError("--reason is missing", "say why, for those who ask later: --reason \"test data\"")
	}
	return nil
}

// PrintSteps is what --plan does.
func (a *App) PrintSteps(plan []string) error {
	if a.JSON() {
		return cli.WriteJSON(a.Stdout, operated{Plan: plan})
	}
	for i, step := range plan {
		if _, err := fmt.Fprintf(a.Stdout, "%d. %s\n", i+1, step); err != nil {
			return err
		}
	}
	return nil
}

// entry is what the operator log has of it.
func (op *Operation) entry(a *App, slot string) *checkpoint.Operation {
	run := op.run
	if run == "" {
		run = strings.ToLower(rand.Text()[:12])
	}
	return &checkpoint.Operation{
		Run: run, Slot: slot, Operator: operator(), Command: a.Command, Arguments: a.Arguments, Reason: op.Reason, Plan: op.Plan,
	}
}

// operate says what is planned, writes it into walpost.operator_log, does it, and writes
// and prints the outcome. The first signal ends the context of do.
func (a *App) operate(ctx context.Context, conn *pgx.Conn, slot string, op Operation, do func(ctx context.Context, run string) (outcome string, err error)) error {
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	entry := op.entry(a, slot)
	const hint = `"walpost init" makes walpost.operator_log; "walpost init --grant-relay ROLE" grants the privileges`
	err := entry.Log(ctx, conn, "")
	switch {
	case err == nil:
	case !errors.Is(err, checkpoint.ErrNoStore):
		return Exit(pg.Describe(err))
	case op.GivesUp:
		return &problem.Error{Code: cli.Usage, Err: fmt.Errorf("nothing is changed: what gives something up for good has to be logged: %w", err), HintText: hint}
	default:
		a.Warn("this is not logged: "+err.Error(), hint)
	}
	logged := err == nil
	for _, step := range op.Plan {
		cli.PrintNote(a.Stderr, step)
	}
	outcome, err := do(ctx, entry.Run)
	if logged {
		a.logOutcome(ctx, conn, entry, outcome, err)
	}
	if err != nil {
		return err
	}
	outcome = a.WithFlags(outcome)
	if a.JSON() {
		return cli.WriteJSON(a.Stdout, operated{entry.Run, op.Plan, outcome})
	}
	_, err = fmt.Fprintln(a.Stdout, outcome)
	return err
}

// logOutcome comes also after an operation that was interrupted, which may have ended the
// connection.
func (a *App) logOutcome(ctx context.Context, conn *pgx.Conn, entry *checkpoint.Operation, outcome string, failed error) {
	if failed != nil {
		outcome = "failed: " + logging.Scrub(failed.Error())
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	if conn.IsClosed() {
		again, err := pg.Connect(ctx, conn.Config(), conn.Config().RuntimeParams["application_name"])
		if err != nil {
			a.Warn("the outcome is not logged: "+err.Error(), "")
			return
		}
		defer func() { _ = again.Close(ctx) }()
		conn = again
	}
	if err := entry.Log(ctx, conn, outcome); err != nil {
		a.Warn("the outcome is not logged: "+pg.Describe(err).Error(), "")
	}
}

// operator is the user and the machine of this process.
func operator() string {
	name := fmt.Sprint("uid ", os.Getuid())
	if u, err := user.Current(); err == nil && u.Username != "" {
		name = u.Username
	}
	host, err := os.Hostname()
	if err != nil {
		return name
	}
	return name + "@" + host
}
