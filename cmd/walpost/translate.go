package main

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/admin"
	"github.com/walpost/walpost/internal/cli"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/debezium"
	"github.com/walpost/walpost/internal/debezium/connectorconfig"
	"github.com/walpost/walpost/internal/debezium/start"
	"github.com/walpost/walpost/internal/debezium/takeover"
	"github.com/walpost/walpost/internal/health"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/retry"
	"github.com/walpost/walpost/internal/route"
	"github.com/walpost/walpost/internal/rows"
	"github.com/walpost/walpost/internal/setup"
	"github.com/walpost/walpost/internal/wire"
	"github.com/walpost/walpost/slot"
)

// foreign reads a connector's configuration for config.Load, and keeps it.
func (a *App) foreign(d config.Debezium) ([]config.Value, []config.Warning, error) {
	opt, err := a.readOptions(context.Background(), d)
	if err != nil {
		return nil, nil, err
	}
	spec, report, err := connectorconfig.Read(opt)
	if err != nil {
		return nil, nil, err
	}
	a.connector, a.storage = spec, takeover.Locate(report)
	var values []config.Value
	for _, o := range spec.Overlay() {
		values = append(values, config.Value{Name: o.Name, Text: o.Text, Origin: o.Origin})
	}
	var warnings []config.Warning
	for _, e := range report.Sorted() {
		if e.Severity == connectorconfig.SeverityDiffers {
			warnings = append(warnings, config.Warning{Text: e.Key + ": " + e.Does + "; " + e.Difference, HintText: e.HintText})
		}
	}
	return values, warnings, nil
}

// translation does what a connector does at its start, as long as PostgreSQL
// takes, and gives what the relay needs to go on; nil without a connector.
func (a *app) translation(ctx context.Context, cfg *config.Config, log *zap.Logger) (*wire.Translation, error) {
	if a.connector == nil {
		return nil, nil
	}
	conn, err := wire.Postgres(cfg)
	if err != nil {
		return nil, &cli.Exit{Code: cli.Usage, Err: err}
	}
	backoff := retry.Backoff{Min: 200 * time.Millisecond, Max: 10 * time.Second}
	var t *debezium.Translator
	var probed *waiting
	defer func() { probed.end() }()
	for {
		t, err = debezium.Start(ctx, a.startOptions(cfg, conn, log))
		if err == nil {
			break
		}
		if ctx.Err() != nil {
			return nil, wire.ErrStopped
		}
		if !slot.IsPassing(err) {
			return nil, startExit(err)
		}
		if probed == nil {
			var fault error
			if probed, fault = newWaiting(context.WithoutCancel(ctx), cfg, log, a.completeHint, a.page, health.PostgresUnreachable, err); fault != nil {
				return nil, fault
			}
		}
		probed.failed(err)
		wait := backoff.Next()
		log.Warn("cannot start yet", zap.Error(err), zap.Duration("retry_in", wait))
		if retry.Wait(ctx, wait) != nil {
			return nil, wire.ErrStopped
		}
	}
	return a.relayTranslation(t, cfg, conn, log), nil
}

// relayTranslation returns what a relay needs of a connector that has started.
func (a *App) relayTranslation(t *debezium.Translator, cfg *config.Config, conn *pgx.ConnConfig, log *zap.Logger) *wire.Translation {
	spec := a.connector
	translation := &wire.Translation{
		Translator: t, Tables: t.Selected(), Selected: t.Selected, Fits: t.Fits, Messages: spec.Router.MessageTopics,
		SnapshotMode: spec.SnapshotMode, SnapshotSelects: spec.SnapshotSelects, Failover: spec.SlotFailover, ConfirmNone: spec.FlushManual, DropsSlot: spec.SlotDropOnStop,
		IDColumn: t.IDColumn, EventID: t.EventID, NoID: spec.DropsID(), Timed: spec.Router.FieldEventTimestamp == "",
		Delivered: t.Delivered(), Named: t.Named, HeartbeatQuery: spec.HeartbeatQuery, AskTopics: true,
	}
	translation.Again = func(ctx context.Context) (route.Translator, error) {
		return debezium.Start(ctx, a.startOptions(cfg, conn, log))
	}
	translation.Published = func(ctx context.Context) (published, known bool, why string) {
		return takeover.Published(ctx, takeover.Options{Spec: spec, Storage: a.storage, ReadFile: a.readFile, ReadTopic: a.readTopic(cfg)})
	}
	if spec.HeartbeatInterval > 0 {
		translation.Heartbeat = &relay.Heartbeat{Every: spec.HeartbeatInterval}
		if t.Heartbeats() {
			translation.Heartbeat.Record = t.Heartbeat
		}
	}
	return translation
}

// readOnlyTranslation makes the same records as a relay with this configuration. Nothing is
// made in the database, and nothing waited for.
func (a *App) readOnlyTranslation(ctx context.Context, cfg *config.Config, at *pgx.ConnConfig) (*wire.Translation, error) {
	if a.connector == nil {
		return rows.OwnTranslation(cfg)
	}
	opt := a.startOptions(cfg, at, zap.NewNop())
	opt.Look = true
	t, err := debezium.Start(ctx, opt)
	if err != nil {
		return nil, err
	}
	return &wire.Translation{
		Translator: t, Tables: t.Selected(), Fits: t.Fits, Messages: a.connector.Router.MessageTopics,
		IDColumn: t.IDColumn, EventID: t.EventID, NoID: a.connector.DropsID(), Timed: a.connector.Router.FieldEventTimestamp == "", Delivered: t.Delivered(),
	}, nil
}

func (a *App) startOptions(cfg *config.Config, conn *pgx.ConnConfig, log *zap.Logger) debezium.Options {
	a.connector.PublicationName = cfg.Postgres.Publication
	return debezium.Options{
		Config: conn, Application: "walpost/" + cfg.Postgres.Slot + "/start", Spec: a.connector, Slot: cfg.Postgres.Slot,
		Tables: a.namedTables(cfg), Look: cfg.Sink == config.SinkStdout, JavaVersion: cfg.Debezium.JavaVersion, Allow: cfg.Topics.Allow, Log: log,
		ExpandLimit: int64(cfg.Relay.MaxEventBytes),
	}
}

// namedTables are walpost's own, where they take the place of the connector's
// lists; nil where they do not.
func (a *App) namedTables(cfg *config.Config) []slot.Table {
	c := a.connector
	if c == nil || c.Partial && len(c.TableInclude) == 0 && (!c.Selects() || cfg.Origin("postgres.tables") != "default") {
		return rows.SlotTables(cfg.Postgres.Tables)
	}
	return nil
}

// tables are the outbox tables: the configured ones, or those that a connector
// selects.
func (a *App) tables(ctx context.Context, conn *pgx.Conn, cfg *config.Config) ([]slot.Table, error) {
	if named := a.namedTables(cfg); named != nil {
		return named, nil
	}
	a.connector.PublicationName = cfg.Postgres.Publication
	return start.Tables(ctx, conn, a.connector)
}

// fitsConnector refuses what init cannot do for a connector.
func (a *app) fitsConnector(cfg *config.Config, f initFlags) error {
	switch {
	case a.connector == nil:
		return nil
	case f.createTable:
		return cli.UsageError("--create-table: it makes walpost's own table, and a connector has columns of its own",
			"make the table that the connector expects, and run init without it")
	case f.print && a.namedTables(cfg) == nil && cfg.Origin("postgres.tables") == "default":
		return cli.UsageError("--print: which tables the connector selects is known only by looking at the database",
			"omit --print, or name the tables in table.include.list as they are")
	}
	return nil
}

// connectorSetup makes the checks of a connector's start. It leaves every change to init, also that of the
// publication.
func (a *App) connectorSetup(ctx context.Context, cfg *config.Config, opt *setup.Options) error {
	conn, err := wire.Postgres(cfg)
	if err != nil {
		return err
	}
	look := a.startOptions(cfg, conn, zap.NewNop())
	look.Look = true
	t, err := debezium.Start(ctx, look)
	if err != nil {
		return err
	}
	if opt.Change, err = publicationChange(ctx, look); err != nil {
		return err
	}
	opt.CheckIDs, opt.Topic = nil, "" // the connector maps the columns and names the topics
	opt.Tables, opt.CheckTable, opt.Wider, opt.Failover = t.Selected(), rows.FitsDefinition(t.Fits), true, a.connector.SlotFailover
	opt.LaterSlot = cfg.Postgres.Snapshot == config.SnapshotInitial ||
		cfg.Origin("postgres.snapshot") == "default" && a.connector.SnapshotMode != "no_data"
	return nil
}

func publicationChange(ctx context.Context, opt debezium.Options) (*setup.PublicationChange, error) {
	conn, err := pg.Connect(ctx, opt.Config, opt.Application)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	step, err := start.Plan(ctx, conn, start.Options{Spec: opt.Spec, Tables: opt.Tables})
	if step == nil {
		return nil, err
	}
	return &setup.PublicationChange{Statement: step.Statement, Note: step.Note}, nil
}

// startExit gives a fault of the start its exit code: what only a person can
// decide about the slot is a decision. What else PostgreSQL says may change, and so may the addresses of this machine:
// another start can do better. The rest is the configuration's fault.
func startExit(err error) error {
	code := cli.Usage
	e, typed := errors.AsType[*slot.Error](err)
	_, refused := errors.AsType[*pg.Error](err)
	_, unheard := errors.AsType[*admin.ListenError](err)
	switch {
	case typed && (e.Kind == slot.ErrPublication || e.Kind == slot.ErrUnfit):
		code = cli.Decision
	case typed, refused, unheard, pg.SQLState(err) != "":
		code = cli.Failure
	}
	return &cli.Exit{Code: code, Err: err}
}
