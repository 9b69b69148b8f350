package main

import (
	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/logging"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/internal/source"
)

// app adds the command line to what the commands share.
type app struct {
	command.App

	warned bool // load has said the warnings
	waits  *waits
	owners pg.OwnerCheck
}

// bind names the command that runs.
func (a *app) bind(cmd *cobra.Command, _ []string) {
	a.Command, a.RunRelay, a.NewLogger = cmd.CommandPath(), a.relay, a.logger
	a.Load = func(need config.Need) (*config.Config, error) { return a.load(cmd, need) }
}

// load reads the configuration with the command's flags, says the warnings and
// checks what needs no server. Its errors have exit code 2.
func (a *app) load(cmd *cobra.Command, need config.Need) (*config.Config, error) {
	cfg, err := config.Load(config.Sources{
		Flags: cmd.Flags(), Environ: a.Environ, ReadFile: a.ReadFile, Need: need, Foreign: a.Foreign,
		OnFailure: func(w config.Warning) { a.Warn(w.Text, w.Remedy()) },
	})
	if err != nil {
		return nil, err
	}
	cfg.Postgres.ByLists = a.SelectsByLists(cfg)
	cfg.Postgres.Owners = a.owners
	a.RelayFlags, a.Arguments = givenTo(cmd, cfg).complete, arguments(cmd)
	if err := checkSupported(cmd, cfg); err != nil {
		return nil, err
	}
	for _, w := range cfg.Warnings {
		if !a.warned {
			a.Warn(w.Text, w.Remedy())
		}
	}
	a.warned = true
	if _, err := route.New(rows.RouteOptions(cfg)); err != nil {
		return nil, &problem.Error{Code: cli.Usage, Err: err}
	}
	if a.Share != "" {
		cfg = cfg.ForShare(a.Share)
	}
	return cfg, nil
}

// checkSupported refuses a command that the configured source does not support.
func checkSupported(cmd *cobra.Command, cfg *config.Config) error {
	name := cmd.Name()
	for at := cmd; at.HasParent(); at = at.Parent() {
		name = at.Name()
	}
	if name == "slot" && cmd.Name() == "drop" {
		name = "slot drop"
	}
	if cmd.Flags().Changed("forget-topic") { // it reads no row, so every source supports it
		return nil
	}
	reason, _ := cmd.Flags().GetString("give-up") // only recover has the flag
	return source.Of(cfg).CheckSupported(name, reason != "" || name == "recover" && cmd.Flags().Changed("confirm"))
}

// logger writes to stderr, in the form that the configuration asks for. The caller defers logging.Flush.
func (a *app) logger(cfg *config.Config) (*zap.Logger, error) {
	log, err := logging.New(logging.Options{
		Writer: a.Stderr, Level: cfg.Log.Level, Format: cfg.Log.Format, Terminal: cli.IsTerminal(a.Stderr), RelayFlags: a.RelayFlags,
	})
	if err == nil {
		a.waits.logTo(log)
	}
	return log, err
}
