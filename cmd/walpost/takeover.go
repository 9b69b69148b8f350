package main

import (
	"cmp"
	"context"
	"errors"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/cli"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/debezium"
	"github.com/walpost/walpost/internal/debezium/takeover"
	"github.com/walpost/walpost/internal/health"
	"github.com/walpost/walpost/internal/ops"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/rows"
	"github.com/walpost/walpost/internal/shell"
	"github.com/walpost/walpost/internal/wire"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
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

func newTakeoverCommand(a *app) *cobra.Command {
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
		Args: oneFile,
		RunE: func(cmd *cobra.Command, args []string) error { return a.takeover(cmd, args[0], f) },
	}
	flags := cmd.Flags()
	flags.BoolVar(&f.plan, "plan", false, "show what would happen without changing anything")
	flags.BoolVar(&f.terminate, "terminate", false, "terminate the session that uses the slot, each time it reconnects")
	flags.DurationVar(&f.wait, "wait", 0, "how long to wait for the slot; no limit by default")
	flags.DurationVar(&f.settle, "settle", 5*time.Second, "how long to wait after that for Debezium's in-flight records")
	flags.StringVar(&f.offsetFile, "offset-file", "", "`file` with Debezium's stored offsets (offset.storage.file.filename)")
	flags.StringVar(&f.offsetTopic, "offset-topic", "", "`topic` with Kafka Connect's stored offsets (offset.storage.topic)")
	addRelayFlags(cmd)
	return cmd
}

func (a *app) takeover(cmd *cobra.Command, file string, f takeoverFlags) error {
	if s := cmd.Flags().Lookup("snapshot"); s != nil && s.Changed {
		f.snapshot = s.Value.String()
	}
	if f.offsetFile != "" && f.offsetTopic != "" {
		return cli.UsageError("--offset-file and --offset-topic are both set", "keep one of them")
	}
	if f.wait < 0 || f.settle < 0 {
		return cli.UsageError("a time to wait is not negative", "write something like --wait 5m")
	}
	for name, value := range map[string]string{"debezium": file, "snapshot": cmp.Or(f.snapshot, config.SnapshotNone)} {
		if err := cmd.Flags().Set(name, value); err != nil {
			return err
		}
	}
	cfg, err := a.load(cmd, config.NeedPostgres|config.NeedSink)
	if err != nil {
		return err
	}
	if cfg.Sink != config.SinkKafka {
		return cli.UsageError("takeover takes the slot from Debezium, and only prints events with --sink "+cfg.Sink,
			"leave --sink out; --plan looks without taking")
	}
	if a.connector.SnapshotMode == "initial_only" {
		return cli.UsageError(file+": snapshot.mode=initial_only: this connector does not stream, so there is nothing to take over",
			`"walpost run --debezium FILE" publishes the rows of the table and ends`)
	}
	conn, err := wire.Postgres(cfg)
	if err != nil {
		return &cli.Exit{Code: cli.Usage, Err: err}
	}
	if f.plan {
		return a.printPlan(cmd, cfg, conn, f)
	}
	release := &takeover.Release{
		Config: conn, Application: ops.TakeoverName, Slot: cfg.Postgres.Slot, Terminate: f.terminate, Wait: f.wait, Settle: f.settle,
	}
	if release.Log, err = a.logger(cfg); err != nil {
		return &cli.Exit{Code: cli.Usage, Err: err}
	}
	plan, err := a.look(cmd.Context(), cfg, a.lookOptions(cmd, cfg, conn, f))
	if err != nil {
		return ops.Exit(err)
	}
	return a.takeSlot(cmd.Context(), cfg, plan, release)
}

// takeSlot waits until Debezium has released the slot, and relays from it.
func (a *App) takeSlot(ctx context.Context, cfg *config.Config, plan *takeover.Plan, release *takeover.Release) error {
	for _, found := range plan.Findings {
		if found.Level == takeover.LevelDecision {
			return &cli.Exit{Code: cli.Decision, Err: errors.New(found.Text), HintText: found.HintText}
		}
		if found.Level == takeover.LevelFinding {
			a.warn(found.Text, found.HintText)
		}
	}
	if err := await(ctx, release); err != nil {
		if errors.Is(err, context.Canceled) {
			release.Log.Info("stopped")
			return nil
		}
		return ops.Exit(err)
	}
	if err := ops.NoteTakeover(ctx, release.Config, cfg.Postgres.Slot, plan.Stored.Delivered, release.Held); err != nil {
		return ops.Exit(err)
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
func await(ctx context.Context, release *takeover.Release) error {
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := release.Await(ctx)
	if ctx.Err() != nil {
		return context.Canceled
	}
	return err
}

// look finds out what a takeover means. Tables with which the relay would not start are
// found here too, by its own code, before Debezium is stopped for it.
func (a *App) look(ctx context.Context, cfg *config.Config, asked takeover.Options) (*takeover.Plan, error) {
	conn := asked.Config
	plan, err := takeover.Look(ctx, asked)
	if err != nil || plan.Worst() == takeover.LevelDecision {
		return plan, err
	}
	opt := a.startOptions(cfg, conn, zap.NewNop())
	opt.Look = true
	t, err := debezium.Start(ctx, opt)
	if err != nil {
		return nil, err
	}
	c, err := pg.Connect(ctx, conn, ops.TakeoverName)
	if err != nil {
		return nil, err
	}
	defer func() { _ = c.Close(context.WithoutCancel(ctx)) }()
	for _, table := range t.Selected() {
		def, err := slot.FindTable(ctx, c, table)
		if err != nil {
			return nil, err
		}
		if def == nil {
			continue // dropped this moment
		}
		if err := def.Check(rows.FitsDefinition(t.Fits)); err != nil {
			return nil, err
		}
	}
	return plan, nil
}

func (a *app) lookOptions(cmd *cobra.Command, cfg *config.Config, conn *pgx.ConnConfig, f takeoverFlags) takeover.Options {
	opt := takeover.Options{
		Config: conn, Application: ops.TakeoverName, Spec: a.connector, Slot: cfg.Postgres.Slot, Publication: cfg.Postgres.Publication,
		ReadFile: a.readFile, ReadTopic: a.readTopic(cfg), Terminate: f.terminate, Settle: f.settle,
		Snapshot: f.snapshot,
	}
	files := shell.Quote(cfg.Debezium.Config)
	if cfg.Debezium.Worker != "" {
		files += " --worker " + shell.Quote(cfg.Debezium.Worker)
	}
	opt.Command, opt.Run = "walpost debezium takeover "+files, "walpost run --debezium "+files
	if f.snapshot != "" {
		opt.Command += " --snapshot " + f.snapshot
	}
	if f.terminate {
		opt.Command += " --terminate"
	}
	if _, report, _, err := a.readConnector(cmd, cfg.Debezium.Config); err == nil {
		opt.Storage, opt.KeepAlives = takeover.Locate(report), takeover.KeepAlives(report)
	}
	if f.offsetFile != "" || f.offsetTopic != "" {
		opt.Storage = takeover.Storage{File: f.offsetFile, Topic: f.offsetTopic}
	}
	return opt
}

// readTopic reads a compacted topic with the relay's own connection to Kafka.
func (a *App) readTopic(cfg *config.Config) func(context.Context, string, func([]byte) bool) (map[string][]byte, error) {
	return func(ctx context.Context, topic string, keep func([]byte) bool) (map[string][]byte, error) {
		if len(cfg.Kafka.Brokers) == 0 {
			return nil, errors.New("no brokers are named")
		}
		security, err := wire.Security(cfg, a.readFile)
		if err != nil {
			return nil, err
		}
		return sink.LastValues(ctx, sink.Options{
			Brokers: cfg.Kafka.Brokers, ClientID: cfg.Kafka.ClientID, RequestTimeout: cfg.Kafka.RequestTimeout, Security: security,
		}, topic, keep)
	}
}

// dropOnStop does what slot.drop.on.stop asks for, after a clean stop. What is
// printed was not delivered, so that the slot is still needed.
func (a *App) dropOnStop(ctx context.Context, cfg *config.Config, log *zap.Logger) {
	if a.connector == nil || !a.connector.SlotDropOnStop || cfg.Sink == config.SinkStdout {
		return
	}
	conn, err := wire.Postgres(cfg)
	if err != nil {
		return // it was right when the relay began
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 30*time.Second)
	defer cancel()
	unread, err := a.unread(ctx, conn, cfg)
	if err == nil && unread != "" {
		log.Warn("slot kept, although slot.drop.on.stop=true: it has events that are not published", zap.String("slot", cfg.Postgres.Slot), zap.String("events", unread),
			zap.String("hint", "the next start publishes them"))
		return
	}
	if err == nil {
		err = takeover.Drop(ctx, conn, "walpost/"+cfg.Postgres.Slot+"/stop", cfg.Postgres.Slot)
	}
	if err != nil {
		log.Warn("slot not dropped, although slot.drop.on.stop=true", zap.String("slot", cfg.Postgres.Slot), zap.Error(err))
		return
	}
	log.Warn("slot dropped, as slot.drop.on.stop says: what is committed until the next start is not published", zap.String("slot", cfg.Postgres.Slot))
}

// unread says which events a slot has that no relay has read; empty: none.
func (a *App) unread(ctx context.Context, at *pgx.ConnConfig, cfg *config.Config) (string, error) {
	conn, err := pg.Connect(ctx, at, ops.TakeoverName)
	if err != nil {
		return "", err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	r := &slotRun{app: a, cfg: cfg, flags: &slotFlags{wait: 10 * time.Second}, conn: conn, checkpointConn: conn}
	if r.info, err = slot.Inspect(ctx, conn, cfg.Postgres.Slot); err != nil || !r.info.Exists {
		return "", err
	}
	if err := r.awaitIdle(ctx); err != nil {
		return "", err
	}
	if err := r.look(ctx); err != nil {
		return "", err
	}
	return r.givenUp(ctx), nil
}

// planExit gives the plan's worst finding its exit code.
func planExit(p *takeover.Plan) error {
	for _, f := range p.Findings {
		switch f.Level {
		case takeover.LevelDecision:
			return &cli.Exit{Code: cli.Decision, Err: errors.New("it takes a decision first: " + f.Text), HintText: f.HintText}
		case takeover.LevelFinding:
			n := 0
			for _, f := range p.Findings {
				if f.Level == takeover.LevelFinding {
					n++
				}
			}
			return &cli.Exit{Code: cli.Findings, Err: errors.New("it can be done, with " + health.Plural(int64(n), "finding")), HintText: "see the lines that begin with finding"}
		}
	}
	return nil
}

// printPlan is takeover --plan.
func (a *app) printPlan(cmd *cobra.Command, cfg *config.Config, conn *pgx.ConnConfig, f takeoverFlags) error {
	plan, err := a.look(cmd.Context(), cfg, a.lookOptions(cmd, cfg, conn, f))
	if err != nil {
		return ops.Exit(err)
	}
	if a.json() {
		err = cli.WriteJSON(a.stdout, newPlanReport(cfg.Debezium.Config, plan))
	} else {
		err = writePlan(a.stdout, plan)
	}
	if err != nil {
		return err
	}
	return planExit(plan)
}

// tableNames as people write them.
func tableNames(tables []slot.Table) []string {
	names := make([]string, len(tables))
	for i, t := range tables {
		names[i] = t.String()
	}
	return names
}
