package snapshot

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// lookBack says where in Kafka to look for rows of a snapshot that are there
// already: in all that another tool, or we, have written.
func (r *Reader) lookBack(mode string, what plan, left left) {
	r.delivered = nil
	if what != planSnapshot && what != planReplace || mode == modeAlways {
		return
	}
	written := make(map[string]bool)
	if left.Checkpoint != nil && left.LSN > 0 {
		for p := range left.Offsets {
			written[p.Topic] = true
		}
	}
	other := func(string) bool { return false }
	if r.Translation.Delivered != nil {
		other = r.Translation.Delivered.Topics
	} else if len(written) == 0 {
		return
	}
	r.delivered = &sink.Since{All: true, Topics: func(name string) bool { return written[name] || other(name) }}
}

// clockDifference is how far the clocks of PostgreSQL and of what wrote the
// records' timestamps may be apart.
const clockDifference = 5 * time.Minute

// inherit finds out since when another tool may have delivered events of the
// slot that it has not confirmed.
func (r *Reader) inherit(ctx context.Context, conn *pgx.Conn, info *slot.Info) error {
	if r.Translation.Delivered == nil || !info.Exists {
		return nil
	}
	if _, err := conn.Exec(ctx, "set statement_timeout = 0"); err != nil {
		return pg.Describe(err)
	}
	first, err := slot.FirstUnconfirmed(ctx, conn, r.Config.Postgres.Slot, r.Config.Postgres.Publication)
	if err != nil {
		return err
	}
	if first.IsZero() {
		first = info.ServerTime
	}
	since := *r.Translation.Delivered
	since.Time = first.Add(-clockDifference)
	r.delivered = &since
	return nil
}
