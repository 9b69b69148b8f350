package verify

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
)

// firstStart describes the first start of the slot's relay.
type firstStart struct {
	at              *time.Time // nil if unknown
	withoutSnapshot bool       // walpost is not responsible for the older rows
}

const (
	// firstStartSQL finds the entry in which the first relay recorded its routing.
	firstStartSQL      = `select min(at) from walpost.operator_log where slot = $1 and command = 'walpost run'`
	withoutSnapshotSQL = `select exists (select from walpost.checkpoint where slot = $1 and snapshot = 'none')`
)

// readFirstStart fails only if the time is required. Everything else serves a hint, so the role may lack the privileges for it.
func readFirstStart(ctx context.Context, conn *pgx.Conn, slotName string, required bool) (start firstStart, _ error) {
	err := conn.QueryRow(ctx, firstStartSQL, slotName).Scan(&start.at)
	if err != nil && required && !pg.IsMissingTable(err) {
		return start, pg.Describe(err)
	}
	if start.at != nil {
		_ = conn.QueryRow(ctx, withoutSnapshotSQL, slotName).Scan(&start.withoutSnapshot)
	}
	return start, nil
}

// history finds the end of what another relay may have published before walpost started without a snapshot. The slot's
// creation time is not stored, so the end is the newest finding from before the relay's first start.
type history struct {
	start   firstStart
	newest  time.Time
	hasRows bool
}

// add extends the history to a finding, if that is older than the first start.
func (h *history) add(kind Kind, at time.Time) {
	if !h.start.withoutSnapshot || at.IsZero() || !at.Before(*h.start.at) {
		return
	}
	h.hasRows = h.hasRows || kind == Missing || kind == Changed
	if at.After(h.newest) {
		h.newest = at
	}
}

// end returns the first millisecond after the history, or nil if none of its rows is missing or changed.
func (h *history) end() *time.Time {
	if !h.hasRows {
		return nil
	}
	return new(h.newest.UTC().Truncate(time.Millisecond).Add(time.Millisecond))
}
