package command

import (
	"fmt"

	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/debezium"
	"github.com/walpost/walpost/internal/diagnose/status"
	"github.com/walpost/walpost/internal/record/tables"
)

// NewOutbox returns the outbox of the connector, or else that of cfg. A connector's translators read the catalog of the
// server at, which may be empty for a caller that makes no records.
func (a *App) NewOutbox(cfg *config.Config, at *pgx.ConnConfig) *tables.Outbox {
	if a.Connector == nil {
		return tables.Own(cfg)
	}
	return debezium.NewOutbox(a.StartOptions(cfg, at, zap.NewNop()))
}

// WarnOfLeftOut names each table that the command cannot read.
func (a *App) WarnOfLeftOut(leftOut tables.Set) {
	for _, t := range leftOut {
		a.Warn(fmt.Sprintf("leaving out %s: %v", t.Name, t.Problem), problem.RemedyOf(t.Problem))
	}
}

// Gatherer returns what collects the facts for "walpost status" and the status page.
func (a *App) Gatherer(cfg *config.Config) *status.Gatherer {
	return &status.Gatherer{Config: cfg, ReadFile: a.ReadFile, Outbox: a.NewOutbox(cfg, &pgx.ConnConfig{})}
}
