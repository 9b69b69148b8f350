package verify

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
)

// maxClockSkew is how far another clock, such as the relay's, may be ahead of PostgreSQL's.
const maxClockSkew = 5 * time.Second

// window is the period whose events are checked. Its end is exclusive, and a zero time is no bound.
type window struct{ from, to time.Time }

func (w window) contains(at time.Time) bool { return w.overlaps(at, at) }

func (w window) overlaps(oldest, newest time.Time) bool {
	begun := w.from.IsZero() || !newest.Before(w.from)
	return begun && (w.to.IsZero() || oldest.Before(w.to))
}

// ServerTime reads the clock of PostgreSQL, which gave the rows their times.
func ServerTime(ctx context.Context, conn *pgx.Conn) (now time.Time, err error) {
	if err := conn.QueryRow(ctx, "select clock_timestamp()").Scan(&now); err != nil {
		return now, pg.Describe(err)
	}
	return now, nil
}
