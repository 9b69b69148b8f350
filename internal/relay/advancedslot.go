package relay

import (
	"context"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/audit"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/progress"
	"github.com/walpost/walpost/slot"
)

// beganAdvanced says whether there is something to compare when a session begins at a position. It comes before the session can
// write the checkpoint.
func (r *Relay) beganAdvanced(ctx context.Context, session *resume, at pglogrepl.LSN) bool {
	if r.opt.CountMissing == nil {
		if session.answer.MaybeAdvanced && r.opt.Source.Messages {
			r.log.Warn("cannot determine whether the slot was advanced before this start: logical messages have no table to compare with Kafka",
				zap.Stringer("hint", audit.AdvancedHint))
		}
		return false
	}
	return r.checkpointer.BeginAdvanced(ctx, progress.Beginning{
		Stored: session.stored, At: at, Timeline: session.found.Timeline,
		MaybeAdvanced: session.answer.MaybeAdvanced, PromotedTwice: session.answer.PromotedTwice, AfterOthers: session.fresh && !session.alone,
	})
}

// beginAdvancedBeforeBackfill begins the comparison of a slot that is ahead of the checkpoint of a promoted or restored server.
// The backfill claims and saves the checkpoint, after which no session could tell that the database may lack quarantine entries.
func (t *term) beginAdvancedBeforeBackfill(ctx context.Context, stored *checkpoint.Checkpoint, h slot.History, slotAt pglogrepl.LSN) {
	if t.opt.CountMissing == nil || stored == nil || stored.SystemID != h.SystemID || !continuity.IsAheadWithoutGap(stored, slotAt) {
		return
	}
	if t.wentBack(h, stored) || stored.WentBack || t.checkpointer.LastClaim().IsLostIn(stored) {
		t.checkpointer.BeginAdvanced(ctx, progress.Beginning{
			Stored: stored, At: slotAt, Timeline: h.Timeline, MaybeAdvanced: true,
			PromotedTwice: h.Timeline > stored.Timeline+1, // a backfill cannot read the timelines' history
		})
	}
}

// checkAdvancedSlots runs the comparisons that sessions have begun.
func (r *Relay) checkAdvancedSlots(ctx context.Context) {
	check := audit.AdvancedSlot{
		Store: r.opt.Store, Gaps: r.gaps, Log: r.log, CountMissing: r.opt.CountMissing, KeepRows: r.opt.KeepRows,
		Relay: r.Snapshot, Published: r.publication.current, CheckpointOff: r.checkpointer.Disabled,
	}
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.maybeAdvanced:
		}
		gap := r.checkpointer.Advanced()
		if gap != nil && check.Compare(ctx, *gap) {
			r.checkpointer.EndAdvanced(ctx, *gap)
		}
	}
}
