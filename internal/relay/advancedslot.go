package relay

import (
	"context"
	"errors"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/audit"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/health"
)

// advanced is a pending comparison of audit.AdvancedSlot. The checkpoint has it before it passes the gap: a relay that is stopped before the end
// of it leaves it to the next one. checkpointer.writeLock guards it.
type advanced struct {
	gap  *checkpoint.Gap // that there is if the slot was advanced; nil: nothing is to be compared
	kept bool            // the stored checkpoint has it
}

// is says that the comparison is the one of that gap: the slot was not moved since.
func (a *advanced) is(gap checkpoint.Gap) bool {
	return a.gap != nil && a.gap.To == gap.To && a.gap.NotedAt.Equal(gap.NotedAt)
}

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
	r.checkpointer.writeLock.Lock()
	defer r.checkpointer.writeLock.Unlock()
	left, known := session.stored, &r.checkpointer.advanced
	if left != nil && session.fresh && !session.alone {
		*known = advanced{} // another relay may have compared since: the checkpoint says what is left to do
	}
	switch {
	case left == nil:
	case session.answer.MaybeAdvanced:
		// It has the offsets from before this start.
		gap := checkpoint.Gap{From: max(left.LSN, left.Began), Reason: checkpoint.SlotMoved, PublishedBefore: left.PublishedBefore, Offsets: left.Older, NotedAt: left.SavedAt}
		if left.Advanced != nil {
			gap = *left.Advanced
		}
		gap.To = at
		// A standby that has a parked position also has everything that its relay wrote.
		promoted := left.Timeline != 0 && left.Timeline != session.found.Timeline && !continuity.IsParked(at)
		gap.Promoted = gap.Promoted || promoted
		*known = advanced{gap: &gap}
	case left.Advanced != nil && known.gap == nil:
		*known = advanced{gap: left.Advanced, kept: true}
	}
	return known.gap != nil
}

// keepAdvanced writes it. The caller holds writeLock.
func (c *checkpointer) keepAdvanced(ctx context.Context) error {
	if c.advanced.gap == nil || c.advanced.kept {
		return nil
	}
	err := continuity.CallStore(ctx, func(call context.Context) error { return c.opt.Store.NoteAdvanced(call, c.advanced.gap) })
	switch {
	case errors.Is(err, checkpoint.ErrNoStore):
		c.log.Warn("cannot record the pending slot check: if this relay stops in the next few minutes, its successor will not detect an advanced slot", zap.Error(err),
			zap.Stringer("hint", health.RemedyOf(err)))
	case errors.Is(err, checkpoint.ErrTakenOver), errors.Is(err, checkpoint.ErrGone):
		return nil // the checkpoint is not written either, and that says so
	case err != nil:
		return err
	}
	c.advanced.kept = true
	return nil
}

// advancedKept says that nothing is left for keepAdvanced.
func (c *checkpointer) advancedKept(ctx context.Context) bool {
	if c.writeLock.LockContext(ctx) != nil {
		return false
	}
	defer c.writeLock.Unlock()
	return c.advanced.gap == nil || c.advanced.kept
}

// endAdvanced is called when it is known what is missing, and the gap is noted if there is one.
func (c *checkpointer) endAdvanced(ctx context.Context, gap checkpoint.Gap) {
	if c.writeLock.LockContext(ctx) != nil {
		return
	}
	defer c.writeLock.Unlock()
	if !c.advanced.is(gap) || c.gaps.Unwritten() {
		return // a later session has more to compare; or the next relay has to find the gap again
	}
	c.advanced = advanced{}
	if c.disabled() {
		return
	}
	if err := continuity.CallStore(ctx, func(call context.Context) error { return c.opt.Store.NoteAdvanced(call, nil) }); err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		c.log.Debug("the comparison with Kafka will be repeated after the next reconnect", zap.Error(err))
	}
}

// checkAdvancedSlots runs the comparisons that sessions have begun.
func (r *Relay) checkAdvancedSlots(ctx context.Context) {
	check := audit.AdvancedSlot{
		Store: r.opt.Store, Gaps: r.gaps, Log: r.log, CountMissing: r.opt.CountMissing, KeepRows: r.opt.KeepRows,
		Relay: r.Snapshot, Published: r.publication.current, CheckpointOff: r.checkpointer.disabled,
	}
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.maybeAdvanced:
		}
		r.checkpointer.writeLock.Lock()
		gap := r.checkpointer.advanced.gap
		r.checkpointer.writeLock.Unlock()
		if gap != nil && check.Compare(ctx, *gap) {
			r.checkpointer.endAdvanced(ctx, *gap)
		}
	}
}
