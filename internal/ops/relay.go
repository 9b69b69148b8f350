package ops

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/admin"
	"github.com/walpost/walpost/internal/cli"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/relay"
)

// hasSession says that a relay is connected to this database. The relay of another one, or of a copy, can have the same slot name and address.
func HasSession(ctx context.Context, conn *pgx.Conn, s *admin.Status) (has bool) {
	// The server cuts a long name off. Without the instance it tells nothing.
	const sql = `select exists (select from pg_stat_activity where datname = current_database() and application_name = $1::text)`
	return conn.QueryRow(ctx, sql, "walpost/"+s.Slot.Name+"/"+s.Instance).Scan(&has) == nil && has
}

// refuseInDoubt is an error while no relay starts on this database, because it may be a copy. Else it gives
// the checkpoint; nil: there is none, or it cannot be read.
func RefuseInDoubt(ctx context.Context, conn *pgx.Conn, cfg *config.Config) (*checkpoint.Checkpoint, error) {
	left, _ := checkpoint.Read(ctx, conn, cfg.Postgres.Slot)
	if err := relay.InDoubt(left); err != nil {
		return nil, &cli.Exit{Code: cli.Decision, Err: err}
	}
	return left, nil
}
