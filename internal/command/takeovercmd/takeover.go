package takeovercmd

import (
	"cmp"
	"context"
	"errors"
	"os"
	"os/signal"
	"syscall"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/debezium"
	"github.com/walpost/walpost/internal/debezium/takeover"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/tablecheck"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// Application is the application name of a takeover's connections.
const Application = "walpost-takeover"

var takeoverSpec = command.Spec{Application: Application, Server: command.AnyHost}

// noteTakeover moves an older checkpoint of ours to where Debezium has come since:
// otherwise the slot would look like one that was created again. Where nothing tells that Debezium
// has had the slot since, it may be such a one, and the relay has to see that. stored is Debezium's
// own position, and held says that it had the slot until now.
func noteTakeover(ctx context.Context, s *command.Session, stored pglogrepl.LSN, held bool) error {
	info, err := slot.Inspect(ctx, s.Conn, s.Config.Postgres.Slot)
	if err != nil || info.ConfirmedFlushLSN == nil {
		return err
	}
	left, err := s.Checkpoint(ctx)
	if err != nil || left == nil {
		return err
	}
	at := left.LSN
	if held || stored > at {
		at = max(at, *info.ConfirmedFlushLSN)
	}
	return command.OptionalStore(checkpoint.PublishedByOther(ctx, s.Conn, s.Config.Postgres.Slot, at))
}

// TakeSlot waits until Debezium has released the slot, and relays from it.
func TakeSlot(ctx context.Context, a *command.App, cfg *config.Config, plan *takeover.Plan, release *takeover.Release) error {
	for _, found := range plan.Findings {
		if found.Level == takeover.LevelDecision {
			return &problem.Error{Code: cli.Decision, Err: errors.New(found.Text), Fix: found.Fix}
		}
		if found.Level == takeover.LevelFinding {
			a.Warn(found.Text, found.Fix)
		}
	}
	release.DropsSlot = plan.DropsSlot
	if err := await(ctx, plan, release); err != nil {
		if errors.Is(err, context.Canceled) {
			release.Log.Info("stopped")
			return nil
		}
		return command.WithExitCode(a.NameServer(err, pg.Address(release.Config), nil))
	}
	if err := a.Run(ctx, cfg, takeoverSpec, func(s *command.Session) error { return noteTakeover(ctx, s, plan.Stored.Delivered, release.Held) }); err != nil {
		return err
	}
	if release.Terminate {
		guarding, stop := context.WithCancel(ctx)
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			release.Guard(guarding)
		}()
		defer func() { stop(); <-ended }()
	}
	return a.RunRelay(ctx, cfg, nil)
}

// await waits for the slot until a signal comes.
func await(ctx context.Context, plan *takeover.Plan, release *takeover.Release) error {
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := awaitOriginal(ctx, plan, *release)
	if err == nil {
		err = release.Await(ctx)
	}
	if ctx.Err() != nil {
		return context.Canceled
	}
	return err
}

// awaitOriginal waits until Debezium has left the slot whose copy is taken over. Until then both would publish each event.
func awaitOriginal(ctx context.Context, plan *takeover.Plan, release takeover.Release) error {
	if plan.Original == nil {
		return nil
	}
	release.Slot = plan.Original.Name
	release.Terminate = false
	release.Settle = 0
	err := release.Await(ctx)
	if errors.Is(err, slot.ErrNotFound) || errors.Is(err, catalog.ErrUnfit) { // it was dropped, or has another plugin
		return nil
	}
	return err
}

// Plan finds out what a takeover means. Tables with which the relay would not start are
// found here too, by its own code, before Debezium is stopped for it.
func Plan(ctx context.Context, a *command.App, cfg *config.Config, asked takeover.Options) (*takeover.Plan, error) {
	asked.OtherReaders = setup.OtherReadersWarning
	plan, err := takeover.Look(ctx, asked)
	if err != nil || plan.Worst() == takeover.LevelDecision {
		return plan, command.WithExitCode(a.NameServer(err, pg.Address(asked.Config), nil))
	}
	look := a.StartOptions(cfg, asked.Config, zap.NewNop())
	look.Look = true
	started, err := debezium.Start(ctx, look)
	if err != nil {
		return nil, command.WithExitCode(a.NameServer(err, pg.Address(asked.Config), nil))
	}
	return plan, a.Run(ctx, cfg, takeoverSpec, func(s *command.Session) error {
		for _, w := range tablecheck.IDWarnings(ctx, s.Conn, started) {
			plan.Findings = append(plan.Findings, takeover.Finding{Level: takeover.LevelNote, Text: w.Text, Fix: w.Remedy()})
		}
		set, err := started.Resolve(ctx, s.Conn, tables.ForSnapshot)
		return cmp.Or(err, set.In(tables.Unfit, tables.Refused).Err())
	})
}
