package main

import (
	"context"
	"io"
	"strings"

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

// App is what the commands share during one run of the program. Flags stay with the caller, which
// supplies the two functions that need them.
type App struct {
	stdout io.Writer // results
	stderr io.Writer // everything else
	format string    // outputTable or outputJSON
	// completeHint adds the flags that select this relay to the commands in a hint. It is nil before Load.
	completeHint func(hint string) string

	environ  []string
	readFile func(path string) ([]byte, error)

	command   string   // such as "walpost slot drop"
	arguments []string // for the operator log

	// Load reads the configuration, of the current share if there is one.
	Load func(config.Need) (*config.Config, error)
	// RunRelay relays in this process until a signal comes or beside, which may be nil, returns.
	RunRelay func(ctx context.Context, cfg *config.Config, beside func(context.Context)) error
	running  *wire.Instance // the relay that a command runs itself; nil: none

	share string // the one for which the command works now; empty: all, or there are none

	connector      *connectorconfig.Spec // what Load has read of a connector's file; nil: none
	connectorState string                // what a running Kafka Connect says of the connector; empty: nothing
	storage        takeover.Storage      // of the connector's position
}

// commandName is the last word of the command.
func (a *App) commandName() string { return a.command[strings.LastIndexByte(a.command, ' ')+1:] }

// app adds the command line and the relay's process to what the commands share.
type app struct {
	App
	stdin io.Reader

	warned bool // load has said the warnings
	waits  *waits

	page admin.Page // of the relay that this process runs; nil: none
}

// bind names the command that runs.
func (a *app) bind(cmd *cobra.Command, _ []string) {
	a.command, a.RunRelay = cmd.CommandPath(), a.relay
	a.Load = func(need config.Need) (*config.Config, error) { return a.load(cmd, need) }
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
	a.completeHint, a.arguments = givenTo(cmd, cfg).withFlags, arguments(cmd)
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
		Writer: a.stderr, Level: cfg.Log.Level, Format: cfg.Log.Format, Terminal: cli.IsTerminal(a.stderr), CompleteHint: a.completeHint,
	})
	if err == nil {
		a.waits.logTo(log)
	}
	return log, err
}

// json says whether the result is for a program.
func (a *App) json() bool { return a.format == outputJSON }
