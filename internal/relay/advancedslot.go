package relay

import (
	"context"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/relay/audit"
	"github.com/walpost/walpost/internal/relay/progress"
)

// beganAdvanced says whether there is something to compare when a session begins at a position. It comes before the session can
// write the checkpoint.
func (r *Relay) beganAdvanced(session *resume, at pglogrepl.LSN) bool {
	if r.opt.CountMissing == nil {
		if session.answer.MaybeAdvanced && r.opt.Source.Messages {
			r.log.Warn("cannot determine whether the slot was advanced before this start: logical messages have no table to compare with Kafka",
				zap.Stringer("hint", audit.AdvancedHint))
		}
		return false
	}
	return r.checkpointer.BeginAdvanced(progress.Beginning{
		Stored: session.stored, At: at, Timeline: session.found.Timeline,
		MaybeAdvanced: session.answer.MaybeAdvanced, AfterOthers: session.fresh && !session.alone,
	})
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
