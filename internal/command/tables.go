package command

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/debezium"
	"github.com/walpost/walpost/internal/debezium/connectorconfig"
	"github.com/walpost/walpost/internal/debezium/start"
	"github.com/walpost/walpost/internal/diagnose/status"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/internal/wire"
	"github.com/walpost/walpost/slot"
)

// Which tables are the outbox and how their rows become records, with or without a connector.

// Translation makes the same records as a relay with the session's configuration.
func (s *Session) Translation(ctx context.Context) (*wire.Translation, error) {
	return s.TranslationOf(ctx, s.Config, s.Conn.Config())
}

// TranslationOf makes the same records as a relay with cfg. Unlike a relay's start, it changes nothing in the
// database and waits for nothing.
func (a *App) TranslationOf(ctx context.Context, cfg *config.Config, at *pgx.ConnConfig) (*wire.Translation, error) {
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

// SelectsByLists reports whether a connector's lists select the tables without naming them all.
func (a *App) SelectsByLists(cfg *config.Config) bool {
	namesTables := func(o connectorconfig.Overlay) bool { return o.Name == "postgres.tables" }
	return a.Connector != nil && a.NamedTables(cfg) == nil && !slices.ContainsFunc(a.Connector.Overlay(), namesTables)
}

// ResolvePatterns is rows.ResolvePatterns in a session of its own.
func (a *App) ResolvePatterns(ctx context.Context, cfg *config.Config, unpublished bool) (resolved *config.Config, err error) {
	if !cfg.Postgres.HasPatterns() {
		return cfg, nil
	}
	err = a.Run(ctx, cfg, Spec{Purpose: "tables", Server: Newest}, func(s *Session) (err error) {
		resolved, err = rows.ResolvePatterns(ctx, s.Conn, cfg, unpublished)
		return err
	})
	return resolved, err
}

// Tables returns the outbox tables: the configured ones, or those that a connector selects.
func (s *Session) Tables(ctx context.Context) ([]slot.Table, error) {
	if named := s.NamedTables(s.Config); named != nil {
		return named, nil
	}
	s.Connector.PublicationName = s.Config.Postgres.Publication
	return start.Tables(ctx, s.Conn, s.Connector)
}

// IDColumn returns the lookup of a table's event id column. Logical messages have none.
func (s *Session) IDColumn() (func(*decoder.Relation) string, error) {
	found, err := s.lookupsOf(s.Config)
	if found.idColumn == nil {
		found.idColumn = func(*decoder.Relation) string { return "" }
	}
	return found.idColumn, err
}

// lookups find the outbox tables and their id columns. Each is nil if the configuration needs none.
type lookups struct {
	idColumn     func(*decoder.Relation) string
	selectTables func(context.Context, *pgx.Conn, bool) (slot.Matches, error)
}

func (a *App) lookupsOf(cfg *config.Config) (found lookups, err error) {
	if a.Connector != nil {
		spec := *a.Connector // the status page uses the lookups while the relay uses the connector
		if spec.PublicationName = cfg.Postgres.Publication; a.NamedTables(cfg) == nil {
			found.selectTables = start.Selector(&spec).Select
		}
		found.idColumn = spec.Router.IDColumn
		return found, nil
	}
	t, err := rows.OwnTranslation(cfg)
	if err != nil {
		return found, err
	}
	if found.idColumn = t.IDColumn; t.Selector != nil {
		found.selectTables = t.Selector.Select
	}
	return found, nil
}

// Gatherer returns what collects the facts for "walpost status" and the status page.
func (a *App) Gatherer(cfg *config.Config) *status.Gatherer {
	found, _ := a.lookupsOf(cfg) // "walpost run" reports a wrong mapping
	return &status.Gatherer{
		Config: cfg, ReadFile: a.ReadFile, Connector: a.Connector != nil, Tables: a.NamedTables(cfg), Select: found.selectTables, IDColumn: found.idColumn,
	}
}
