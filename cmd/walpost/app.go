package main

import (
	"io"

	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/admin"
	"github.com/walpost/walpost/internal/cli"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/debezium/connectorconfig"
	"github.com/walpost/walpost/internal/debezium/takeover"
	"github.com/walpost/walpost/internal/logging"
	"github.com/walpost/walpost/internal/route"
	"github.com/walpost/walpost/internal/wire"
)

// The values of -o.
const (
	outputTable = "table"
	outputJSON  = "json"
)

// app is what the commands share: the outside world, and the global flags.
type app struct {
	stdin    io.Reader
	stdout   io.Writer // results
	stderr   io.Writer // everything else
	environ  []string
	readFile func(path string) ([]byte, error)

	output string // outputTable or outputJSON
	warned bool   // load has said the warnings
	waits  *waits

	page    admin.Page     // of the relay that this process runs; nil: none
	given   *given         // nil before load
	running *wire.Instance // the relay that a command runs itself; nil: none

	share string // the one for which the command works now; empty: all, or there are none

	connector      *connectorconfig.Spec // what load has read of a connector's file; nil: none
	connectorState string                // what a running Kafka Connect says of the connector; empty: nothing
	storage        takeover.Storage      // of the connector's position
}

// load reads the configuration with the command's flags, says the warnings and
// checks what needs no server. Its errors have exit code 2.
func (a *app) load(cmd *cobra.Command, need config.Need) (*config.Config, error) {
	cfg, err := config.Load(config.Sources{
		Flags: cmd.Flags(), Environ: a.environ, ReadFile: a.readFile, Need: need, Foreign: a.foreign,
		OnFailure: func(w config.Warning) { a.warn(w.Text, w.HintText) },
	})
	if err != nil {
		return nil, err
	}
	a.given = givenTo(cmd, cfg)
	if cfg.Source == config.SourcePoll {
		if err := onlySlots(cmd, cfg); err != nil {
			return nil, err
		}
	}
	for _, w := range cfg.Warnings {
		if !a.warned {
			a.warn(w.Text, w.HintText)
		}
	}
	a.warned = true
	if _, err := route.New(route.Options{Topic: cfg.Topic, Allow: cfg.Topics.Allow}); err != nil {
		return nil, &cli.Exit{Code: cli.Usage, Err: err}
	}
	if a.share != "" {
		cfg = wire.OfShare(cfg, a.share)
	}
	return cfg, nil
}

// logger writes to stderr, in the form that the configuration asks for.
func (a *app) logger(cfg *config.Config) (*zap.Logger, error) {
	log, err := logging.New(logging.Options{
		Writer: a.stderr, Level: cfg.Log.Level, Format: cfg.Log.Format, Terminal: cli.IsTerminal(a.stderr), CompleteHint: a.given.withFlags,
	})
	if err == nil {
		a.waits.logTo(log)
	}
	return log, err
}

// json says whether the result is for a program.
func (a *app) json() bool { return a.output == outputJSON }
