package ops

import (
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/debezium/start"
	"github.com/walpost/walpost/internal/observe/status"
	"github.com/walpost/walpost/internal/record/rows"
)

func (a *App) Gatherer(cfg *config.Config) *status.Gatherer {
	g := &status.Gatherer{Config: cfg, ReadFile: a.ReadFile, Connector: a.Connector != nil, Tables: a.NamedTables(cfg)}
	if a.Connector != nil {
		spec := *a.Connector // the page asks while the relay reads the connector
		if spec.PublicationName = cfg.Postgres.Publication; g.Tables == nil {
			g.Select = start.Selector(&spec).Select
		}
		g.IDColumn = spec.Router.IDColumn
	} else if t, err := rows.OwnTranslation(cfg); err == nil { // "run" reports a mapping that is wrong
		if g.IDColumn = t.IDColumn; t.Selector != nil {
			g.Select = t.Selector.Select
		}
	}
	return g
}
