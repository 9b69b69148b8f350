package topology

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/source"
	"github.com/walpost/walpost/slot"
)

// oldPrimaryTimeout bounds one comparison with an old primary.
const oldPrimaryTimeout = 20 * time.Second

// compareOldPrimaries records a gap for each old primary that has events which the session's server lacks (I9).
// The gap outlives that server. A server is compared when it is first seen, and again after each write to it.
func (f *Follower) compareOldPrimaries(ctx context.Context) {
	if !f.IsActive() || f.ReadOnly {
		return // only the relay that publishes notes gaps
	}
	f.noteStale(ctx)
	compared, written := make(map[pg.Server]bool), false
	for _, old := range f.Hosts.OldPrimaries() {
		hasEvents, known := f.compared[old.Server]
		if !known {
			gap, err := f.onlyOn(ctx, old, f.Hosts.Config(), false)
			if err != nil {
				f.Log.Warn("cannot yet check a server on an older timeline for unpublished events", zap.String("server", old.Address), zap.Error(err))
				written = true
				continue
			}
			if hasEvents = gap.To > 0; hasEvents {
				f.noteOldPrimary(ctx, gap)
			}
		}
		compared[old.Server], written = hasEvents, written || hasEvents
	}
	f.compared = compared
	f.oldHasEvents.Store(written)
}

// compareRivals handles two primaries on one timeline. The relay streams from neither and cannot know which will
// survive, so each gets a gap for the events that wait on the other.
func (f *Follower) compareRivals(ctx context.Context) {
	if !f.undecided.Load() || f.ReadOnly {
		return
	}
	rivals := f.Hosts.Primaries(ctx)
	for i, stays := range rivals {
		for _, other := range slices.Concat(rivals[:i], rivals[i+1:]) {
			gap, err := f.onlyOn(ctx, other, stays.Config, true)
			if err == nil && gap.To > 0 {
				limited, cancel := context.WithTimeout(ctx, oldPrimaryTimeout)
				store := checkpoint.NewStore(stays.Config, f.Config.Postgres.Slot, f.Application)
				err = store.NoteGap(limited, gap)
				store.Close(limited)
				cancel()
			}
			if err != nil && ctx.Err() == nil {
				f.Log.Warn("cannot yet check the second primary for unpublished events", zap.String("server", other.Address), zap.Error(err))
			}
		}
	}
}

// lookAtStale counts the events on an old primary while it is the only server that answers, since applications may
// be writing to it. The gap is kept in memory until the real primary is back.
func (f *Follower) lookAtStale(ctx context.Context) {
	if !f.onlyStale.Load() || f.ReadOnly {
		return
	}
	for _, old := range f.Hosts.Primaries(ctx) {
		if gap, err := f.onlyOn(ctx, old, nil, true); err == nil && gap.To > 0 {
			if gap.Detail != f.staleGaps[old.Timeline].Detail {
				f.Log.Error("an old primary may have unpublished events", zap.String("detail", gap.Detail))
			}
			f.staleGaps[old.Timeline] = gap
		}
	}
}

// noteStale records those gaps once a session runs again, without what was committed before the timelines
// diverged.
func (f *Follower) noteStale(ctx context.Context) {
	for timeline, gap := range f.staleGaps {
		limited, cancel := context.WithTimeout(ctx, oldPrimaryTimeout)
		gap.From = max(gap.From, f.Source.TimelineEnd(limited, f.Hosts.Config(), f.Application, timeline))
		cancel()
		if gap.To > gap.From && timeline != f.Timeline() { // else the newest primary had come back before the look
			f.noteOldPrimary(ctx, gap)
		}
	}
	clear(f.staleGaps)
}

// CommitsElsewhere implements relay.Source.CommitsElsewhere. Transactions without events, such as autovacuum's,
// do no harm on an old primary.
func (f *Follower) CommitsElsewhere() error {
	if len(f.Hosts.OldPrimaries()) > 0 && !f.oldHasEvents.Load() {
		return nil
	}
	return f.Hosts.Elsewhere()
}

// noteOldPrimary hands the gap to the relay, unless an earlier gap covers it.
func (f *Follower) noteOldPrimary(ctx context.Context, gap checkpoint.Gap) {
	ctx, cancel := context.WithTimeout(ctx, oldPrimaryTimeout)
	defer cancel()
	if known, err := f.Store.Covered(ctx, gap); err != nil || !known {
		f.NoteGap(gap)
	}
}

// onlyOn returns the gap of the events that old has and ours lacks; its To is zero if there are none. Errors are
// transient. With allWaiting, the point of divergence is unknown, everything pending in old's slot counts, and
// ours may be nil.
func (f *Follower) onlyOn(ctx context.Context, old pg.OldPrimary, ours *pgx.ConnConfig, allWaiting bool) (gap checkpoint.Gap, err error) {
	gap = continuity.OldPrimary(int64(old.Timeline))
	limited, cancel := context.WithTimeout(ctx, oldPrimaryTimeout)
	defer cancel()
	conn, err := pg.Connect(limited, old.Config, f.Application)
	if err != nil {
		return gap, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	var walEnd pglogrepl.LSN
	if err := pg.InquireRow(limited, conn, "select case when pg_is_in_recovery() then pg_last_wal_replay_lsn() else pg_current_wal_lsn() end::text").Scan(&walEnd); err != nil {
		return gap, pg.Describe(err)
	}
	server := fmt.Sprintf("the old primary at %s (timeline %d)", old.Address, old.Timeline)
	events, diverged, err := f.Source.CountStranded(limited, source.OldPrimary{
		Config: old.Config, Conn: conn, Current: ours, AllPending: allWaiting, Application: f.Application, Outbox: f.Outbox,
	}, &gap)
	switch {
	case events > 0 && allWaiting:
		gap.Detail = fmt.Sprintf("a second primary at %s (timeline %d) has at least %d unpublished events that this server may lack", old.Address, old.Timeline, events)
	case events > 0:
		gap.Detail = fmt.Sprintf("%s has at least %d events that this server lacks", server, events)
	case err == nil:
	case ctx.Err() != nil, limited.Err() == nil && slot.IsPassing(err):
		return gap, err
	case diverged || !old.InRecovery: // else it may be a standby like any other
		gap.To, gap.Detail = walEnd, fmt.Sprintf("walpost cannot determine whether %s has events that this server lacks: %v", server, err)
	}
	return gap, nil
}
