package main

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
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/cli"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/logging"
	"github.com/walpost/walpost/internal/ops"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/setup"
	"github.com/walpost/walpost/slot"
)

// operation is what an operator tells walpost to do. --plan only prints the plan. Without
// it, the plan is printed first, and then carried out.
type operation struct {
	plan   []string // steps, each beginning with what is done
	reason string
	// givesUp says that the operation cannot be undone. It is refused when it cannot be
	// written to the operator log.
	givesUp bool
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

// printSteps is what --plan does.
func (a *App) printSteps(plan []string) error {
	if a.json() {
		return cli.WriteJSON(a.stdout, operated{Plan: plan})
	}
	for i, step := range plan {
		if _, err := fmt.Fprintf(a.stdout, "%d. %s\n", i+1, step); err != nil {
			return err
		}
	}
	return nil
}

// entry is what the operator log has of it.
func (op *operation) entry(a *App, slot string) *checkpoint.Operation {
	run := op.run
	if run == "" {
		run = strings.ToLower(rand.Text()[:12])
	}
	return &checkpoint.Operation{
		Run: run, Slot: slot, Operator: operator(), Command: a.command, Arguments: a.arguments, Reason: op.reason, Plan: op.plan,
	}
}

// operate says what is planned, writes it into walpost.operator_log, does it, and writes
// and prints the outcome. The first signal ends the context of do.
func (a *App) operate(ctx context.Context, conn *pgx.Conn, slot string, op operation, do func(ctx context.Context, run string) (outcome string, err error)) error {
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	entry := op.entry(a, slot)
	const hint = `"walpost init" makes walpost.operator_log; "walpost init --grant-relay ROLE" grants the privileges`
	err := entry.Log(ctx, conn, "")
	switch {
	case err == nil:
	case !errors.Is(err, checkpoint.ErrNoStore):
		return ops.Exit(pg.Describe(err))
	case op.givesUp:
		return &cli.Exit{Code: cli.Usage, Err: fmt.Errorf("nothing is changed: what gives something up for good has to be logged: %w", err), HintText: hint}
	default:
		a.warn("this is not logged: "+err.Error(), hint)
	}
	logged := err == nil
	for _, step := range op.plan {
		cli.PrintNote(a.stderr, step)
	}
	outcome, err := do(ctx, entry.Run)
	if logged {
		a.logOutcome(ctx, conn, entry, outcome, err)
	}
	if err != nil {
		return err
	}
	outcome = a.withFlags(outcome)
	if a.json() {
		return cli.WriteJSON(a.stdout, operated{entry.Run, op.plan, outcome})
	}
	_, err = fmt.Fprintln(a.stdout, outcome)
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
			a.warn("the outcome is not logged: "+err.Error(), "")
			return
		}
		defer func() { _ = again.Close(ctx) }()
		conn = again
	}
	if err := entry.Log(ctx, conn, outcome); err != nil {
		a.warn("the outcome is not logged: "+pg.Describe(err).Error(), "")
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

// arguments are those of the command line that say what is to be done, not where.
func arguments(cmd *cobra.Command) []string {
	var list []string
	for _, arg := range cmd.Flags().Args() {
		list = append(list, logging.Scrub(arg))
	}
	cmd.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
		if f.Changed && f.Name != "reason" {
			list = append(list, logging.Scrub("--"+f.Name+"="+f.Value.String()))
		}
	})
	return list
}

// warnOfUnknownSlot tells an operator whose shell lacks the name of the slot. The command would answer for a slot that
// never existed, as if all were well.
func (a *App) warnOfUnknownSlot(ctx context.Context, conn *pgx.Conn, cfg *config.Config) {
	name := sharesOf(cfg)[0]
	if cfg.Source == config.SourcePoll && a.warnOfOtherShares(ctx, conn, name) {
		return
	}
	if unknown, ok := errors.AsType[*slot.Error](setup.CheckKnown(ctx, conn, name, a.namedTables(cfg))); ok && unknown.Kind == slot.ErrNotFound {
		a.warn(unknown.Text, unknown.HintText)
	}
}

// operatorConn connects to the newest primary, for a command that writes.
func (a *App) operatorConn(ctx context.Context, cfg *config.Config, purpose string) (*pgx.Conn, error) {
	return ops.Connect(ctx, cfg, purpose, pg.Writable)
}

// say prints a sentence, or the same as JSON.
func (a *App) say(text string) error {
	if a.json() {
		return cli.WriteJSON(a.stdout, struct {
			Result string `json:"result"`
		}{text})
	}
	_, err := fmt.Fprintln(a.stdout, text)
	return err
}
