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

// HasSession reports whether the relay with this status is connected to this database. The relay of another
// database, or of a clone, can have the same slot name and address.
func HasSession(ctx context.Context, conn *pgx.Conn, s *admin.Status) (has bool) {
	// The server cuts a long name off. Without the instance it tells nothing.
	const sql = `select exists (select from pg_stat_activity where datname = current_database() and application_name = $1::text)`
	return conn.QueryRow(ctx, sql, "walpost/"+s.Slot.Name+"/"+s.Instance).Scan(&has) == nil && has
}

// RefuseInDoubt stops a command that would publish from a database that may be a clone. It returns the checkpoint,
// or nil if there is none or it cannot be read.
func RefuseInDoubt(ctx context.Context, conn *pgx.Conn, cfg *config.Config) (*checkpoint.Checkpoint, error) {
	left, _ := checkpoint.Read(ctx, conn, cfg.Postgres.Slot)
	if err := relay.InDoubt(left); err != nil {
		return nil, &cli.Exit{Code: cli.Decision, Err: err}
	}
	return left, nil
}
