package ops

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/config/connection"
	"github.com/walpost/walpost/internal/pg"
)

// Lead chooses among the hosts of a DSN: pg.Writable for a command that writes, pg.Newest for one that reads the slot.
type Lead func(ctx context.Context, cfg *pgx.ConnConfig, slot, application string) *pgx.ConnConfig

// Connect opens a command's connection. Its error carries the exit code.
func Connect(ctx context.Context, cfg *config.Config, purpose string, lead Lead) (*pgx.Conn, error) {
	at, name, err := Server(ctx, cfg, purpose, lead)
	if err != nil {
		return nil, err
	}
	conn, err := pg.Connect(ctx, at, name)
	if err != nil {
		return nil, Exit(err)
	}
	return conn, nil
}

// Server returns the settings and the application name that Connect uses, for a command that opens further
// connections to the same server.
func Server(ctx context.Context, cfg *config.Config, purpose string, lead Lead) (at *pgx.ConnConfig, application string, err error) {
	if at, err = connection.Postgres(cfg); err != nil {
		return nil, "", Exit(err)
	}
	switch purpose {
	case "cleanup", "replay", "verify": // these commands need a session of their own, though the relay may not need one
		at = pg.Direct(at)
	}
	application = "walpost/" + cfg.Postgres.Slot + "/" + purpose
	return lead(ctx, at, cfg.Postgres.Slot, application), application, nil
}

// operatorConn connects to the newest primary, for a command that writes.
func (a *App) operatorConn(ctx context.Context, cfg *config.Config, purpose string) (*pgx.Conn, error) {
	return Connect(ctx, cfg, purpose, pg.Writable)
}
