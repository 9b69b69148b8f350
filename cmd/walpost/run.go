package main

import (
	"context"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/logging"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/daemon"
	"github.com/walpost/walpost/internal/pg"
)

func newRunCommand(a *app) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "run",
		Short: "Publish events to Kafka until stopped",
		Long: `Stream events from the replication slot and publish them to Kafka. The relay retries
while PostgreSQL or Kafka is down, and confirms only what it has delivered. A second
instance on the same slot waits, and takes over when the first one stops.

SIGTERM, SIGINT or SIGHUP stops the relay after it has delivered the events in flight. A
second signal stops it at once; the rest is published at the next start.

To see the status page, pass --admin-listen 127.0.0.1:8642 and open
http://127.0.0.1:8642 on the same machine.`,
		Example: `  walpost run --dsn postgres://walpost@db/shop --brokers kafka:9092
  WALPOST_DSN=postgres://walpost@db/shop walpost run --sink stdout
  walpost run --config /etc/walpost.yaml --log-level debug`,
		Args: command.NoArgs,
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
	info, _ := debug.ReadBuildInfo()
	built := newVersionInfo(info, version, revision)
	process := daemon.Process{App: &a.App, Config: cfg, Log: log, Version: built.Version, Revision: built.Revision, Command: beside}
	return process.Run(ctx)
}
