package snapshot

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/slot"
)

// lookBack decides where in Kafka to look for rows of the snapshot that are already there: in all topics that
// walpost or another tool has written.
func (r *Reader) lookBack(mode string, what plan, left left) {
	r.delivered = nil
	if what != planSnapshot || mode == modeAlways {
		return
	}
	written := make(map[string]bool)
	if left.Checkpoint != nil && left.LSN > 0 {
		for p := range left.Offsets {
			written[p.Topic] = true
		}
	}
	other := func(string) bool { return false }
	if r.Outbox.Predecessor != nil {
		other = r.Outbox.Topics
	} else if len(written) == 0 {
		return
	}
	r.delivered = &dedup.Since{All: true, Topics: func(name string) bool { return written[name] || other(name) }}
}

// inherit finds the time from which another tool may have delivered events of the slot without confirming them.
func (r *Reader) inherit(ctx context.Context, conn *pgx.Conn, info *slot.Info, stored *checkpoint.Checkpoint) (err error) {
	if r.Outbox.Predecessor == nil || !info.Exists {
		return nil
	}
	var first time.Time
	if !info.Active && stored != nil && stored.LSN > 0 && len(stored.Producers) > 0 {
		first = stored.SavedAt // a takeover leaves no producers, so another tool can only have come after that relay
	}
	if first.IsZero() {
		first, err = slot.FirstUnconfirmed(ctx, conn, r.Config.Postgres.Slot, r.Config.Postgres.Publication, true)
		if err != nil {
			return err
		}
	}
	if first.IsZero() {
		first = info.ServerTime
	}
	since := *r.Outbox.Predecessor.Delivered()
	since.Time = first.Add(-continuity.ClockDifference)
	r.delivered = &since
	return nil
}
