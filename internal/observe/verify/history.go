package verify

import (
	"context"
	"time"
)

// history finds the end of what another relay may have published before walpost started without a snapshot. The slot's
// creation time is not stored, so the end is the newest finding from before the relay's first start.
type history struct {
	firstRun *time.Time // nil if it is unknown, or if walpost is responsible for the older rows
	newest   time.Time
	hasRows  bool
}

const firstRunWithoutSnapshotSQL = firstRunSQL + ` and exists (select from walpost.checkpoint where slot = $1 and snapshot = 'none')`

// readHistory loads the time of the first start. It serves only a hint, so the role may lack the privileges for it.
func (r *comparison) readHistory(ctx context.Context) {
	_ = r.Conn.QueryRow(ctx, firstRunWithoutSnapshotSQL, r.Slot).Scan(&r.history.firstRun)
}

// add extends the history to a finding, if that is older than the first start.
func (h *history) add(kind Kind, at time.Time) {
	if h.firstRun == nil || at.IsZero() || !at.Before(*h.firstRun) {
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
