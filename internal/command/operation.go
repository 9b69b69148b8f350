package command

import (
	"cmp"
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

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/logging"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
)

// Operation is a change that an operator asks for. Its plan and outcome are written to walpost.operator_log.
type Operation struct {
	Plan   []string // the steps, each beginning with a verb
	Reason string
	// GivesUp marks an operation that cannot be undone. It is refused if it cannot be logged.
	GivesUp bool
	// OnlyPlan makes Operate print the plan and do nothing else, for --plan.
	OnlyPlan bool
	// Run is the name of an earlier run that this one resumes. A new run gets a random name.
	Run string
}

// operationResult is the JSON of an operation, or of its plan alone.
type operationResult struct {
	Run    string   `json:"run,omitempty"` // its name in walpost.operator_log
	Plan   []string `json:"plan"`
	Result string   `json:"result,omitempty"`
}

// RequireReason returns a usage error if --reason is empty and not optional, as it is with --plan.
func RequireReason(reason string, optional bool) error {
	if reason == "" && !optional {
		return cli.UsageError("--reason is missing", `add a reason for the operator log, such as --reason "test data"`)
	}
	return nil
}

// PrintSteps prints a plan, for --plan.
func (a *App) PrintSteps(plan []string) error {
	if a.JSON() {
		return cli.WriteJSON(a.Stdout, operationResult{Plan: plan})
	}
	for i, step := range plan {
		if _, err := fmt.Fprintf(a.Stdout, "%d. %s\n", i+1, step); err != nil {
			return err
		}
	}
	return nil
}

// Operate logs and prints the plan, calls do with the run's name, and logs and prints the outcome. SIGINT and SIGTERM
// cancel the context of do.
func (s *Session) Operate(ctx context.Context, op Operation, do func(ctx context.Context, run string) (outcome string, err error)) error {
	if op.OnlyPlan {
		return s.PrintSteps(op.Plan)
	}
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	hint := problem.Do("%q creates walpost.operator_log; %q grants the privileges", walpost.Init, walpost.InitGrantRelay)
	entry, err := s.LogPlan(ctx, op)
	switch {
	case err == nil:
	case !errors.Is(err, checkpoint.ErrNoStore):
		return pg.Describe(err)
	case op.GivesUp:
		return RequireStore(fmt.Errorf("nothing was changed: an irreversible operation must be written to the operator log: %w", err), hint)
	default:
		s.Warn("cannot write to the operator log: "+err.Error(), hint)
	}
	logged := err == nil
	for _, step := range op.Plan {
		s.Note(step)
	}
	outcome, err := do(ctx, entry.Run)
	if logged {
		s.LogOutcome(ctx, entry, outcome, err)
	}
	if err != nil {
		return err
	}
	if s.JSON() {
		return cli.WriteJSON(s.Stdout, operationResult{entry.Run, op.Plan, outcome})
	}
	_, err = fmt.Fprintln(s.Stdout, outcome)
	return err
}

// LogPlan writes an operation to the operator log. It returns the entry even if that fails.
func (s *Session) LogPlan(ctx context.Context, op Operation) (*checkpoint.Operation, error) {
	entry := &checkpoint.Operation{
		Run: cmp.Or(op.Run, strings.ToLower(rand.Text()[:12])), Slot: s.Config.Postgres.Slot, Operator: Operator(),
		Command: s.Command, Arguments: s.Arguments, Reason: op.Reason, Plan: op.Plan,
	}
	return entry, entry.Log(ctx, s.Conn, "")
}

// LogOutcome logs how an operation ended, and warns if it cannot. It reconnects if Conn is closed, so it also works
// after an interrupted query and after the end of the session.
func (s *Session) LogOutcome(ctx context.Context, entry *checkpoint.Operation, outcome string, failed error) {
	if failed != nil {
		outcome = stored.OperationFailed + logging.Scrub(failed.Error())
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	conn := s.Conn
	if conn.IsClosed() {
		var err error
		if conn, err = pg.Connect(ctx, conn.Config(), s.Application); err != nil {
			s.Warn("cannot write the outcome to the operator log: "+err.Error(), nil)
			return
		}
		defer func() { _ = conn.Close(ctx) }()
	}
	if err := entry.Log(ctx, conn, outcome); err != nil {
		s.Warn("cannot write the outcome to the operator log: "+pg.Describe(err).Error(), nil)
	}
}

// Operator returns "user@host" for this process.
func Operator() string {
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
