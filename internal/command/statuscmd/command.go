package statuscmd

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/health"
)

// New returns the command "walpost status".
func New(a *command.App) *cobra.Command {
	var watch bool
	cmd := &cobra.Command{
		Use:   "status [flags]",
		Short: "Show whether events flow, and what to do if not",
		Long: `Show whether events flow, whether any are missing, how long the WAL limit lasts, and
the next step. PostgreSQL, the relay at admin.listen and Kafka are checked
independently. Each problem is printed to stderr with a hint, and makes the exit code 3.`,
		Example: `  walpost status
  walpost status --watch
  walpost status --slot orders -o json | jq -r .verdict.text`,
		Args: command.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if watch {
				return watchStatus(a, cmd)
			}
			return showStatus(a, cmd)
		},
	}
	cmd.Flags().BoolVar(&watch, "watch", false, "refresh every 2 seconds until interrupted")
	config.AddFlags(cmd.Flags(), func(o *config.Option) bool { return o.Name == "admin.listen" || o.Name == "guard.wal_budget" })
	command.AddRelayFlags(cmd) // Kafka is asked with the relay's login
	return cmd
}

func showStatus(a *command.App, cmd *cobra.Command) error {
	cfg, err := a.Load(config.NeedPostgres)
	if err != nil {
		return err
	}
	if cfg.Postgres.Shares > 1 {
		return sharesStatus(a, cmd, cfg)
	}
	_, err = statusOf(cmd.Context(), a, cfg)
	return err
}

// statusOfOne is status for the current share.
func statusOfOne(a *command.App, cmd *cobra.Command) (*diagnose.Report, error) {
	cfg, err := a.Load(config.NeedPostgres)
	if err != nil {
		return nil, err
	}
	return statusOf(cmd.Context(), a, cfg)
}

// statusOf prints the status of one slot or cursor. The error has the exit code.
func statusOf(ctx context.Context, a *command.App, cfg *config.Config) (*diagnose.Report, error) {
	_ = a.ChoosePublication(ctx, cfg) // an unreachable server is a finding
	f, err := a.Gatherer(cfg).Gather(ctx)
	if err != nil {
		return nil, command.WithExitCode(err)
	}
	if f.WrongSource != nil && !f.HadSlot {
		return nil, f.WrongSource
	}
	r := diagnose.Diagnose(f)
	// Without PostgreSQL, only an instance can supply the fields.
	described := f.Unreachable == nil || f.Relay != nil && pg.IsPassing(f.Unreachable)
	switch {
	case !a.JSON():
		err = printStatusText(a, cfg, f, &r)
	case described && f.Slot == nil:
		err = printCursorStatus(a, f, &r)
	case described:
		err = printStatus(a, cfg, f, &r)
	}
	if err != nil {
		return nil, err
	}
	if f.Unreachable != nil && (!described || f.Maintenance == nil) {
		err := command.WithExitCode(f.Unreachable)
		return &r, &problem.Error{Code: problem.Code(err), Text: err.Error(), Fix: unprintedHint(a, &r, problem.RemedyOf(err))}
	}
	for _, err := range f.Skipped {
		a.Warn(err.Error(), problem.RemedyOf(err))
	}
	if f.Unreachable == nil {
		a.WarnOfServer(cfg, f.Slot)
	}
	return &r, statusExit(a, f, &r)
}

// unprintedHint returns a hint, or nil if the text output has printed all of it after "Next:".
func unprintedHint(a *command.App, r *diagnose.Report, hint *problem.Remedy) *problem.Remedy {
	if !a.JSON() && hint.After(r.First().Next) == nil {
		return nil
	}
	return hint
}

// statusExit fails for the findings that announced maintenance does not explain.
func statusExit(a *command.App, f *diagnose.Facts, r *diagnose.Report) error {
	var unexplained []health.Finding
	for _, x := range r.Findings {
		if f.Maintenance == nil || !x.Planned {
			x.Hint = unprintedHint(a, r, x.Hint)
			if slices.ContainsFunc(unexplained, func(earlier health.Finding) bool { return earlier.Hint.String() == x.Hint.String() }) {
				x.Hint = nil
			}
			unexplained = append(unexplained, x)
		}
	}
	if len(unexplained) > 0 {
		return &problem.Error{Code: cli.Findings, Err: command.ProblemsOf(unexplained)}
	}
	for _, x := range r.Findings {
		a.Note("expected during maintenance: " + x.Text)
	}
	return nil
}

const watchInterval = 2 * time.Second

// watchStatus repeats status until a signal comes. On a terminal each round replaces the last.
func watchStatus(a *command.App, cmd *cobra.Command) error {
	if _, err := a.Load(config.NeedPostgres); err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	cmd.SetContext(pg.OnWait(ctx, func(*pg.Error) {})) // the finding says it
	stdout, stderr := a.Stdout, a.Stderr
	defer func() { a.Stdout, a.Stderr = stdout, stderr }()
	for {
		var out, errs bytes.Buffer
		a.Stdout, a.Stderr = cli.Scrubbed(&out), &errs
		cli.PrintError(&errs, showStatus(a, cmd), a.RelayFlags)
		if ctx.Err() != nil {
			return nil
		}
		if !a.JSON() {
			cli.ClearScreen(stdout)
			_, _ = fmt.Fprintf(&errs, "\nas of %s; press Ctrl-C to stop\n\n", words.Stamp(time.Now()))
		}
		if _, err := out.WriteTo(cli.Verbatim(stdout)); err != nil {
			return err
		}
		_, _ = errs.WriteTo(stderr)
		if retry.Wait(ctx, watchInterval) != nil {
			return nil
		}
	}
}
