package ops

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/wire"
)

// Connect opens a command's connection, with the application name walpost/SLOT/purpose. lead chooses among the
// hosts of the DSN: pg.Writable for a command that writes, pg.Newest for the server that has the slot. The error
// carries its exit code.
func Connect(ctx context.Context, cfg *config.Config, purpose string, lead func(ctx context.Context, cfg *pgx.ConnConfig, slot, application string) *pgx.ConnConfig) (*pgx.Conn, error) {
	at, err := wire.Postgres(cfg)
	if err != nil {
		return nil, Exit(err)
	}
	switch purpose {
	case "cleanup", "replay", "verify": // these commands need a session of their own, though the relay may not need one
		at = pg.Direct(at)
	}
	name := "walpost/" + cfg.Postgres.Slot + "/" + purpose
	conn, err := pg.Connect(ctx, lead(ctx, at, cfg.Postgres.Slot, name), name)
	if err != nil {
		return nil, Exit(err)
	}
	return conn, nil
}
