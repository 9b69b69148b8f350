package takeovercmd

import (
	"cmp"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/spf13/cobra"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/logging"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/command/comparecmd"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/config/connection"
	"github.com/walpost/walpost/internal/debezium/takeover"
)

// takeoverFlags are those that only takeover has.
type takeoverFlags struct {
	plan        bool
	snapshot    string // as it was given; empty: it was not
	terminate   bool
	wait        time.Duration
	settle      time.Duration
	offsetFile  string
	offsetTopic string
}

// New returns the command "walpost debezium takeover".
func New(a *command.App) *cobra.Command {
	f := takeoverFlags{}
	cmd := &cobra.Command{
		Use:   "takeover FILE [flags]",
		Short: "Take over Debezium's slot and start publishing",
		Long: `Wait until Debezium releases the slot named in FILE, then continue as "walpost run
--debezium FILE" does. Events that Debezium already published are found in Kafka and not
sent again. Start with --plan. Debezium releases the slot when the connector is stopped,
but not when it is paused.`,
		Example: `  walpost debezium takeover connector.json --worker connect.properties --plan
  walpost debezium takeover connector.json --worker connect.properties
  walpost debezium takeover application.properties --wait 5m`,
		Args: command.OneFile,
		RunE: func(cmd *cobra.Command, args []string) error { return runTakeover(a, cmd, args[0], f) },
	}
	flags := cmd.Flags()
	flags.BoolVar(&f.plan, "plan", false, "show what would happen without changing anything")
	flags.BoolVar(&f.terminate, "terminate", false, "terminate the session that uses the slot, each time it reconnects")
	flags.DurationVar(&f.wait, "wait", 0, "how long to wait for the slot; no limit by default")
	flags.DurationVar(&f.settle, "settle", takeover.DefaultSettle, "how long to wait after that for Debezium's in-flight records")
	flags.StringVar(&f.offsetFile, "offset-file", "", "`file` with Debezium's stored offsets (offset.storage.file.filename)")
	flags.StringVar(&f.offsetTopic, "offset-topic", "", "`topic` with Kafka Connect's stored offsets (offset.storage.topic)")
	command.AddRelayFlags(cmd)
	return cmd
}

func runTakeover(a *command.App, cmd *cobra.Command, file string, f takeoverFlags) error {
	if s := cmd.Flags().Lookup("snapshot"); s != nil && s.Changed {
		f.snapshot = s.Value.String()
	}
	if f.offsetFile != "" && f.offsetTopic != "" {
		return cli.UsageError("--offset-file and --offset-topic are both set", "keep one of them")
	}
	if f.wait < 0 || f.settle < 0 {
		return cli.UsageError("--wait and --settle must not be negative", "use a duration such as --wait 5m")
	}
	for name, value := range map[string]string{"debezium": file, "snapshot": cmp.Or(f.snapshot, config.SnapshotNone)} {
		if err := cmd.Flags().Set(name, value); err != nil {
			return err
		}
	}
	cfg, err := a.Load(config.NeedPostgres | config.NeedSink)
	if err != nil {
		return err
	}
	if cfg.Sink != config.SinkKafka {
		return cli.UsageError("takeover would take the slot from Debezium but only print its events, because of --sink "+cfg.Sink,
			"omit --sink; use --plan for a dry run")
	}
	if a.Connector.SnapshotMode == "initial_only" {
		return cli.UsageError(file+": snapshot.mode=initial_only: this connector does not stream, so there is nothing to take over",
			problem.Do("%q publishes the rows of the table and exits", walpost.RunDebezium))
	}
	conn, err := connection.Postgres(cfg)
	if err != nil {
		return &problem.Error{Code: cli.Usage, Err: err}
	}
	if err := a.ChoosePublication(cmd.Context(), cfg); err != nil {
		return command.WithExitCode(err)
	}
	if f.plan {
		return printPlan(a, cmd, cfg, conn, f)
	}
	release := &takeover.Release{
		Config: conn, Application: Application, Slot: cfg.Postgres.Slot, Terminate: f.terminate, Wait: f.wait, Settle: f.settle,
	}
	if release.Log, err = a.NewLogger(cfg); err != nil {
		return &problem.Error{Code: cli.Usage, Err: err}
	}
	defer logging.Flush(release.Log)
	plan, err := Plan(cmd.Context(), a, cfg, lookOptions(a, cmd, cfg, conn, f))
	if err != nil {
		return err
	}
	return TakeSlot(cmd.Context(), a, cfg, plan, release)
}

func lookOptions(a *command.App, cmd *cobra.Command, cfg *config.Config, conn *pgx.ConnConfig, f takeoverFlags) takeover.Options {
	opt := takeover.Options{
		Config: conn, Application: Application, Spec: a.Connector, Slot: cfg.Postgres.Slot, Publication: cfg.Postgres.Publication,
		ReadFile: a.ReadFile, ReadTopic: a.ReadTopic(cfg), Terminate: f.terminate, Settle: f.settle,
		Snapshot: f.snapshot,
		Commands: func(slot string) takeover.Commands { return planCommands(a, cmd, cfg, f, slot) },
	}
	if _, report, _, err := a.ReadConnector(cmd, cfg.Debezium.Config); err == nil {
		opt.Storage, opt.KeepAlives = takeover.Locate(report), takeover.KeepAlives(report)
	}
	if f.offsetFile != "" || f.offsetTopic != "" {
		opt.Storage = takeover.Storage{File: f.offsetFile, Topic: f.offsetTopic}
	}
	return opt
}

// planExit gives the plan's worst finding its exit code.
func planExit(p *takeover.Plan) error {
	for _, f := range p.Findings {
		switch f.Level {
		case takeover.LevelDecision:
			return &problem.Error{Code: cli.Decision, Err: errors.New("the takeover needs an operator's decision: " + f.Text), Fix: f.Fix}
		case takeover.LevelFinding:
			n := 0
			for _, f := range p.Findings {
				if f.Level == takeover.LevelFinding {
					n++
				}
			}
			return &problem.Error{Code: cli.Findings, Err: errors.New("the takeover is possible, with " + words.Plural(int64(n), "finding")), Fix: problem.Plain(`see the lines that begin with "finding"`)}
		}
	}
	return nil
}

// printPlan is takeover --plan.
func printPlan(a *command.App, cmd *cobra.Command, cfg *config.Config, conn *pgx.ConnConfig, f takeoverFlags) error {
	plan, err := Plan(cmd.Context(), a, cfg, lookOptions(a, cmd, cfg, conn, f))
	if err != nil {
		return err
	}
	if a.JSON() {
		err = cli.WriteJSON(a.Stdout, newPlanReport(cfg.Debezium.Config, plan))
	} else {
		err = writePlan(a.Stdout, plan)
	}
	if err != nil {
		return err
	}
	if plan.Worst() != takeover.LevelDecision {
		comparecmd.RunBriefly(cmd.Context(), a, cfg, compareCommand(a, cmd, cfg))
	}
	return planExit(plan)
}
