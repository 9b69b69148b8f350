package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/spf13/cobra"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/cli"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/ops"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/shell"
	"github.com/walpost/walpost/slot"
)

// addOfflineFlags lets a command do its work without a running relay. It
// takes the options of run then, which its help leaves out.
func addOfflineFlags(cmd *cobra.Command, offline *bool) {
	cmd.Flags().BoolVar(offline, "offline", false, "do the work in this process if no relay is running")
	addRelayFlags(cmd)
}

// refuseOtherTopics keeps a command that makes records itself from sending them to other topics than the last relay
// did: the shell of an operator may lack the relay's settings. Only "walpost run" changes the template.
func (a *App) refuseOtherTopics(ctx context.Context, conn *pgx.Conn, cfg *config.Config) error {
	if a.connector != nil { // its file names the topics, and there is no template
		return nil
	}
	last, err := checkpoint.LastTopic(ctx, conn, cfg.Postgres.Slot)
	if err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		return ops.Exit(pg.Describe(err))
	}
	if last == "" || last == cfg.Topic {
		return nil
	}
	return &cli.Exit{
		Code: cli.Decision, Err: fmt.Errorf("nothing is sent: the last relay of %q had the topic template %s, and this command has %s", cfg.Postgres.Slot, last, cfg.Topic),
		HintText: "add --topic " + shell.Quote(last) + `, or give this command the relay's configuration. If the change is meant, start "walpost run" with the new template first: it notes the change`,
	}
}

// ownRelay gives the configuration with which this process may relay. It is nil where a relay runs.
func (a *App) ownRelay(ctx context.Context, conn *pgx.Conn) (*config.Config, error) {
	cfg, err := a.Load(config.NeedPostgres)
	if err != nil {
		return nil, err
	}
	info, err := ops.Inspect(ctx, conn, cfg)
	if err != nil {
		return nil, ops.Exit(err)
	}
	users, err := slot.KnownUsers(ctx, conn, cfg.Postgres.Slot)
	if err != nil {
		return nil, ops.Exit(err)
	}
	if info.Active || len(users) > 0 {
		return nil, nil
	}
	next, err := ops.ReplacedBy(ctx, conn, info)
	if err != nil {
		return nil, err
	}
	if next != "" {
		return nil, &cli.Exit{
			Code: cli.Decision, Err: fmt.Errorf("slot %q took the place of slot %q: a relay of the old slot would publish again what the new one has published", next, info.Name),
			HintText: fmt.Sprintf(`"walpost slot drop --slot %s --reason WHY" drops the old slot, and says what to do when it has events in quarantine`, shell.Quote(info.Name)),
		}
	}
	if cfg, err = a.Load(config.NeedPostgres | config.NeedSink); err != nil {
		return nil, err
	}
	if cfg.Sink != config.SinkKafka {
		return nil, cli.UsageError(fmt.Sprintf("--sink %s publishes nothing", cfg.Sink), "omit it")
	}
	if err := a.refuseNewKafka(ctx, conn, cfg); err != nil {
		return nil, err
	}
	if err := a.refuseOtherTopics(ctx, conn, cfg); err != nil {
		return nil, err
	}
	return cfg, nil
}

// withRelay calls f, which waits for something that a relay does, while one runs: the one that
// is there, or else one in this process, which is stopped when f returns. alone says that
// it was this one.
func (a *App) withRelay(ctx context.Context, conn *pgx.Conn, f func(context.Context) (string, error)) (outcome string, alone bool, err error) {
	cfg, err := a.ownRelay(ctx, conn)
	if err != nil {
		return "", false, err
	}
	if cfg == nil {
		outcome, err = f(ctx)
		return outcome, false, err
	}
	cfg.Admin.Listen = "" // the next relay's
	if cfg.Origin("log.level") == "default" {
		cfg.Log.Level = "warn"
	}
	cli.PrintNote(a.stderr, "no relay runs: this command takes the slot and relays until it is done")
	var failed error
	interrupted := false
	// The relay stops softly at a signal, which would end ctx at once.
	err = a.RunRelay(context.WithoutCancel(ctx), cfg, func(ctx context.Context) {
		outcome, failed = f(ctx)
		interrupted = ctx.Err() != nil
	})
	switch {
	case err != nil && interrupted:
		return "", false, err
	case err != nil && failed == nil:
		a.warn(err.Error(), "")
	}
	return outcome, true, failed
}
