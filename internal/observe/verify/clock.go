package verify

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
)

// ServerTime reads the clock of PostgreSQL, which gave the rows their times.
func ServerTime(ctx context.Context, conn *pgx.Conn) (now time.Time, err error) {
	if err := conn.QueryRow(ctx, "select clock_timestamp()").Scan(&now); err != nil {
		return now, pg.Describe(err)
	}
	return now, nil
}
