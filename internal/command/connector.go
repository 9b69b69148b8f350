package command

import (
	"cmp"
	"context"
	"slices"

	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/config/connection"
	"github.com/walpost/walpost/internal/debezium"
	"github.com/walpost/walpost/internal/debezium/connectorconfig"
	"github.com/walpost/walpost/internal/debezium/start"
	"github.com/walpost/walpost/internal/debezium/takeover"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/slot/catalog"
)

// How a Debezium connector's configuration is read and applied.

// Foreign reads a connector's configuration for config.Load, and keeps it.
func (a *App) Foreign(d config.Debezium) ([]config.Value, []config.Warning, error) {
	opt, err := a.ReadOptions(context.Background(), d)
	if err != nil {
		return nil, nil, err
	}
	spec, report, err := connectorconfig.Read(opt)
	if err != nil {
		return nil, nil, err
	}
	a.Connector, a.storage = spec, takeover.Locate(report)
	var warnings []config.Warning
	for _, e := range report.Sorted() {
		if e.Severity == connectorconfig.SeverityDiffers {
			warnings = append(warnings, config.Warning{Text: e.Key + ": " + e.Does + "; " + e.Difference, Fix: e.Hint})
		}
	}
	return overlayValues(spec), warnings, nil
}

func overlayValues(spec *connectorconfig.Spec) (values []config.Value) {
	for _, o := range spec.Overlay() {
		values = append(values, config.Value{Name: o.Name, Text: o.Text, Origin: o.Origin})
	}
	return values
}

// ValidateConnector returns the error with which run would refuse a connector before it connects to anything.
func (a *App) ValidateConnector(spec *connectorconfig.Spec, sources config.Sources) error {
	sources.Foreign = func(config.Debezium) ([]config.Value, []config.Warning, error) { return overlayValues(spec), nil, nil }
	cfg, err := config.Load(sources)
	if err != nil {
		return err
	}
	a.Connector = spec
	return a.NewOutbox(cfg, &pgx.ConnConfig{}).Validate()
}

// ReadOptions says how the configuration is read, from a file or from a running
// Kafka Connect.
func (a *App) ReadOptions(ctx context.Context, d config.Debezium) (connectorconfig.Options, error) {
	opt := connectorconfig.Options{
		Config: d.Config, Worker: d.Worker, HasDSN: d.HasDSN, Version: d.Version, Properties: d.Properties, PropertiesName: d.PropertiesOrigin,
		ApicurioVersion: d.ApicurioVersion,
		TraceColumn:     d.TraceColumn, NoContextHeaders: !d.ContextHeaders, ReproduceDebugText: d.ReproduceText, ReadFile: a.ReadFile, Environ: a.Environ,
	}
	if !isAddress(d.Config) {
		return opt, nil
	}
	found, err := fetchConnector(ctx, d.Config)
	if err != nil {
		return opt, &problem.Error{Code: cli.Usage, Err: err}
	}
	opt.ConfigData, a.ConnectorState = found.connector, found.state
	if opt.Worker == "" {
		opt.Worker, opt.WorkerData = found.address, found.worker
	}
	opt.Version = cmp.Or(opt.Version, found.version)
	return opt, nil
}

// namedInstead returns the tables of postgres.tables if they take the place of the connector's lists, or nil.
func (a *App) namedInstead(cfg *config.Config) []catalog.Table {
	if c := a.Connector; c.Partial && len(c.TableInclude) == 0 && (!c.Selects() || cfg.Origin("postgres.tables") != "default") {
		return rows.SlotTables(cfg.Postgres.Named())
	}
	return nil
}

// SelectsByLists reports whether a connector's lists select the tables without naming them all.
func (a *App) SelectsByLists(cfg *config.Config) bool {
	namesTables := func(o connectorconfig.Overlay) bool { return o.Name == "postgres.tables" }
	return a.Connector != nil && a.namedInstead(cfg) == nil && !slices.ContainsFunc(a.Connector.Overlay(), namesTables)
}

func (a *App) StartOptions(cfg *config.Config, conn *pgx.ConnConfig, log *zap.Logger) debezium.Options {
	spec, storage := new(*a.Connector), a.storage // a command can load the connector again while its relay runs
	spec.PublicationName = cfg.Postgres.Publication
	return debezium.Options{
		Config: conn, Application: "walpost/" + cfg.Postgres.Slot + "/start", Spec: spec, Slot: cfg.Postgres.Slot,
		Tables: a.namedInstead(cfg), Look: cfg.Sink == config.SinkStdout, JavaVersion: cfg.Debezium.JavaVersion, Allow: cfg.Topics.Allow, Log: log,
		TimeZone:    cfg.Retention.TimeZone,
		ExpandLimit: int64(cfg.Relay.MaxEventBytes),
		PublishedOlder: func(ctx context.Context, conn *pgx.Conn) (published, known bool, why string) {
			return takeover.Published(ctx, conn, takeover.Options{Spec: spec, Slot: cfg.Postgres.Slot, Storage: storage, ReadFile: a.ReadFile, ReadTopic: a.ReadTopic(cfg)})
		},
	}
}

// ConnectorSetup makes the checks of a connector's start. It leaves every change to init, also that of the
// publication. Without a connector it does nothing.
func (a *App) ConnectorSetup(ctx context.Context, cfg *config.Config, opt *setup.Desired) error {
	if a.Connector == nil {
		return nil
	}
	conn, err := connection.Postgres(cfg)
	if err != nil {
		return err
	}
	look := a.StartOptions(cfg, conn, zap.NewNop())
	look.Look = true
	started, err := debezium.Start(ctx, look)
	if err != nil {
		return err
	}
	err = a.Run(ctx, cfg, Spec{Application: look.Application, Server: AnyHost}, func(s *Session) error {
		step, err := start.Plan(ctx, s.Conn, start.Options{Spec: look.Spec, Tables: look.Tables})
		if step == nil {
			return err
		}
		opt.Change = &setup.PublicationChange{Statement: step.Statement, Note: step.Note}
		return nil
	})
	if err != nil {
		return err
	}
	opt.Connector = true
	opt.CheckIDs, opt.Topic = nil, "" // the connector maps the columns and names the topics
	opt.Tables, opt.CheckTable, opt.WiderPublication, opt.Failover = started.Adopted(), started.CheckTable, true, started.Failover
	return nil
}

// LocalForeign is Foreign without requests to Kafka Connect, whose connectors cannot set admin.listen.
func (a *App) LocalForeign(d config.Debezium) ([]config.Value, []config.Warning, error) {
	if isAddress(d.Config) {
		return nil, nil, nil
	}
	return a.Foreign(d)
}
