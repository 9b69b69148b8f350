package ops

import (
	"context"

	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/config/connection"
	"github.com/walpost/walpost/internal/debezium"
	"github.com/walpost/walpost/internal/debezium/start"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/setup"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/internal/record/tablecheck"
	"github.com/walpost/walpost/internal/wire"
	"github.com/walpost/walpost/slot"
)

// Which tables are the outbox and how their rows become records, with or without a connector.

// readOnlyTranslation makes the same records as a relay with this configuration. Nothing is
// made in the database, and nothing waited for.
func (a *App) readOnlyTranslation(ctx context.Context, cfg *config.Config, at *pgx.ConnConfig) (*wire.Translation, error) {
	if a.Connector == nil {
		return rows.OwnTranslation(cfg)
	}
	opt := a.StartOptions(cfg, at, zap.NewNop())
	opt.Look = true
	t, err := debezium.Start(ctx, opt)
	if err != nil {
		return nil, err
	}
	return &wire.Translation{
		Translator: t, Tables: t.Selected(), Fits: t.Fits, Messages: a.Connector.Router.MessageTopics,
		IDColumn: t.IDColumn, EventID: t.EventID, NoID: a.Connector.DropsID(), Timed: a.Connector.Router.FieldEventTimestamp == "", Delivered: t.Delivered(),
	}, nil
}

// NamedTables are walpost's own, where they take the place of the connector's
// lists; nil where they do not.
func (a *App) NamedTables(cfg *config.Config) []slot.Table {
	c := a.Connector
	if c == nil || c.Partial && len(c.TableInclude) == 0 && (!c.Selects() || cfg.Origin("postgres.tables") != "default") {
		return rows.SlotTables(cfg.Postgres.Named())
	}
	return nil
}

// ResolvePatterns is rows.ResolvePatterns on a connection of its own.
func ResolvePatterns(ctx context.Context, cfg *config.Config, unpublished bool) (*config.Config, error) {
	if !cfg.Postgres.HasPatterns() {
		return cfg, nil
	}
	conn, err := Connect(ctx, cfg, "tables", pg.Newest)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	if cfg, err = rows.ResolvePatterns(ctx, conn, cfg, unpublished); err != nil {
		return nil, Exit(err)
	}
	return cfg, nil
}

// tables are the outbox tables: the configured ones, or those that a connector
// selects.
func (a *App) tables(ctx context.Context, conn *pgx.Conn, cfg *config.Config) ([]slot.Table, error) {
	if named := a.NamedTables(cfg); named != nil {
		return named, nil
	}
	a.Connector.PublicationName = cfg.Postgres.Publication
	return start.Tables(ctx, conn, a.Connector)
}

// idColumn finds the column of the event's id.
func (a *App) idColumn(cfg *config.Config) (func(*decoder.Relation) string, error) {
	if a.Connector != nil {
		return a.Connector.Router.IDColumn, nil
	}
	if cfg.Messages() {
		return func(*decoder.Relation) string { return "" }, nil
	}
	mapper, err := event.NewMapper(rows.EventTables(cfg.Postgres.Tables))
	if err != nil {
		return nil, err
	}
	return rows.IDColumn(mapper), nil
}

// CheckTables looks at the outbox tables with the eyes of run.
func (a *App) CheckTables(ctx context.Context, cfg *config.Config) error {
	cfg, err := ResolvePatterns(ctx, cfg, true)
	if err != nil {
		return err
	}
	check, err := rows.CheckTable(cfg)
	if err != nil {
		return &problem.Error{Code: cli.Usage, Err: err}
	}
	opt := setup.Options{Tables: rows.SlotTables(cfg.Postgres.Tables), CheckTable: check, CheckIDs: tablecheck.CheckIDs(cfg)}
	if a.Connector != nil {
		if err := a.connectorSetup(ctx, cfg, &opt); err != nil {
			return Exit(err)
		}
	}
	at, err := connection.Postgres(cfg)
	if err != nil {
		return Exit(err)
	}
	conn, err := pg.Connect(ctx, at, "walpost/validate")
	if err != nil {
		return Exit(err)
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	if err := setup.CheckTables(ctx, conn, opt); err != nil {
		return Exit(err)
	}
	if column := cfg.Postgres.MarkColumn; column != "" {
		if err := setup.CheckMarked(ctx, conn, opt.Tables[0], column); err != nil {
			return Exit(err)
		}
	}
	a.warnOfMapping(ctx, conn, cfg)
	return nil
}
