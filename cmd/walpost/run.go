package main

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"runtime/debug"
	"syscall"

	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/logging"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/command/takeovercmd"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/diagnose/page"
	"github.com/walpost/walpost/internal/observe/tracing"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/wire"
)

func newRunCommand(a *app) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "run",
		Short: "Publish events to Kafka until stopped",
		Long: `Stream events from the replication slot and publish them to Kafka. The relay retries
while PostgreSQL or Kafka is down, and confirms only what it has delivered. A second
instance on the same slot waits, and takes over when the first one stops.

SIGTERM, SIGINT or SIGHUP stops the relay after it has delivered the events in flight. A
second signal stops it at once; the rest is published at the next start.`,
		Example: `  walpost run --dsn postgres://walpost@db/shop --brokers kafka:9092
  WALPOST_DSN=postgres://walpost@db/shop walpost run --sink stdout
  walpost run --config /etc/walpost.yaml --log-level debug`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return a.run(cmd) },
	}
	config.AddFlags(cmd.Flags(), config.IsLocal)
	return cmd
}

func (a *app) run(cmd *cobra.Command) error {
	a.owners = pg.OwnerCheck{TrustsNamed: true}
	cfg, err := a.load(cmd, config.NeedPostgres|config.NeedSink)
	if err != nil {
		return err
	}
	return a.relay(cmd.Context(), cfg, nil)
}

// relay relays until a signal comes, or until beside returns, which may be nil.
func (a *app) relay(ctx context.Context, cfg *config.Config, beside func(context.Context)) error {
	log, err := a.logger(cfg)
	if err != nil {
		return &problem.Error{Code: cli.Usage, Err: err}
	}
	defer logging.Flush(log)
	if cfg.Sink != config.SinkStdout {
		// When the reader of the log has ended, a write fails, and the relay goes on.
		signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	}
	intake, hard, stop := signals(ctx, log)
	defer stop()
	info, _ := debug.ReadBuildInfo()
	a.page = page.New(a.Gatherer(cfg), newVersionInfo(info, version, revision).Version, a.CompleteHint)
	run := func() error {
		if beside == nil && cfg.Sink == config.SinkKafka && cfg.Guard.OnCritical == config.GuardRelease {
			return a.relayReleasing(intake, hard, cfg, log)
		}
		return a.runInstance(intake, hard, wire.Options{Config: cfg, Log: log}, beside)
	}
	if beside == nil && recoversSlot(cfg) {
		relayOnce := run
		run = func() error { return a.relayRecovering(intake, cfg, log, relayOnce) }
	}
	if beside == nil && cfg.Relay.StayAlive {
		return a.stayAlive(intake, cfg, log, run)
	}
	return run()
}

// runInstance runs one instance of the relay to its end.
func (a *app) runInstance(intake, hard context.Context, opt wire.Options, beside func(context.Context)) error {
	cfg, log := opt.Config, opt.Log
	info, _ := debug.ReadBuildInfo()
	built := newVersionInfo(info, version, revision)
	outbox, err := a.startOutbox(intake, cfg, log, beside == nil)
	if errors.Is(err, wire.ErrStopped) {
		return nil
	}
	if err != nil {
		return err
	}
	opt.Version, opt.Revision, opt.Outbox = built.Version, built.Revision, outbox
	opt.Stdout, opt.ReadFile, opt.CompleteHint, opt.Page = cli.Verbatim(a.Stdout), a.ReadFile, a.CompleteHint, a.page
	opt.Gatherer, opt.InCommand = a.Gatherer(cfg), beside != nil
	opt.Spans = tracing.New(a.Environ, built.Version, cfg.Postgres.Slot, a.ReadFile, log)
	instance, err := wire.New(opt)
	if err != nil {
		return command.StartExit(err)
	}
	log.Info("starting", zap.String("version", built.Version), zap.String("slot", cfg.Postgres.Slot))
	if beside != nil {
		a.Running = instance
		until, over := context.WithCancelCause(intake)
		done := make(chan struct{})
		go func() {
			defer close(done)
			beside(until)
			over(wire.ErrStopped)
		}()
		defer func() {
			over(wire.ErrStopped)
			<-done
		}()
		intake = until
	}
	err = instance.Run(intake, hard)
	switch {
	case errors.Is(context.Cause(hard), errOutOfRoom) && !relay.IsFenced(err):
		return errOutOfRoom
	case err == nil:
		takeovercmd.DropOnStop(context.WithoutCancel(hard), &a.App, cfg, log)
		log.Info("stopped")
		return nil
	case relay.IsFenced(err):
		return &problem.Error{Code: cli.Fenced, Err: err}
	case relay.NeedsDecision(err):
		return &problem.Error{Code: cli.Decision, Err: err}
	default:
		return err
	}
}

// signals gives the two contexts of a run: the first signal ends intake, the
// second one ends everything. A third one is not caught: it ends a process that hangs
// because its output is not read.
func signals(ctx context.Context, log *zap.Logger) (intake, hard context.Context, stop func()) {
	hard, kill := context.WithCancelCause(ctx)
	intake, drain := context.WithCancelCause(hard)
	received := make(chan os.Signal, 2)
	signal.Notify(received, os.Interrupt, syscall.SIGTERM)
	if !signal.Ignored(syscall.SIGHUP) { // as under nohup
		signal.Notify(received, syscall.SIGHUP)
	}
	done := make(chan struct{})
	go func() {
		for _, end := range []context.CancelCauseFunc{drain, kill} {
			select {
			case s := <-received:
				log.Info("stopping", zap.Stringer("signal", s))
				end(wire.ErrStopped)
			case <-done:
				return
			}
		}
		signal.Stop(received)
	}()
	return intake, hard, func() {
		signal.Stop(received)
		close(done)
		kill(nil)
	}
}
