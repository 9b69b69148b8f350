package ops

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/status"
	"github.com/walpost/walpost/slot"
)

func (a *App) Gatherer(cfg *config.Config) *status.Gatherer {
	g := &status.Gatherer{Config: cfg, ReadFile: a.ReadFile, Connector: a.Connector != nil}
	if a.Connector != nil {
		own := &App{Connector: new(*a.Connector)} // the page asks while the relay reads the connector
		g.Tables = func(ctx context.Context, conn *pgx.Conn) ([]slot.Table, error) { return own.tables(ctx, conn, cfg) }
	}
	g.IDColumn, _ = a.idColumn(cfg) // "run" reports a mapping that is wrong
	return g
}
