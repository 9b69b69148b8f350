package progress

import (
	"context"
	"errors"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/health"
)

// advanced is a pending check of whether something else has advanced the slot. The checkpoint has it before it passes
// the gap, so a relay that stops meanwhile leaves the check to the next one.
type advanced struct {
	gap  *checkpoint.Gap // that there is if the slot was advanced; nil if nothing is to be compared
	kept bool            // the stored checkpoint has it
}

// is reports whether the check is that of a gap, so that neither the slot nor the server has changed since.
func (a *advanced) is(gap checkpoint.Gap) bool {
	return a.gap != nil && a.gap.To == gap.To && a.gap.NotedAt.Equal(gap.NotedAt) && a.gap.Promoted == gap.Promoted
}

// Beginning says where a session or a backfill finds the slot in relation to the checkpoint.
type Beginning struct {
	Stored   *checkpoint.Checkpoint // may be nil
	At       pglogrepl.LSN
	Timeline int32
	// MaybeAdvanced is that of continuity.Start.
	MaybeAdvanced bool
	// PromotedTwice reports that another server was the primary between the checkpoint's and this one.
	PromotedTwice bool
	// AfterOthers reports that another relay may have run since this one's last session.
	AfterOthers bool
}

// BeginAdvanced reports whether there is a slot to check. Call it before the session or backfill can write the checkpoint.
func (c *Checkpointer) BeginAdvanced(ctx context.Context, b Beginning) bool {
	c.writeLock.Lock()
	defer c.writeLock.Unlock()
	left := b.Stored
	if left != nil && b.AfterOthers {
		c.advanced = advanced{} // the checkpoint says what is left to do
	}
	switch {
	case left == nil:
	case b.MaybeAdvanced:
		gap := continuity.SlotAdvanced(left)
		if left.Advanced != nil {
			gap = *left.Advanced
		}
		gap.To = b.At
		// A standby that has a parked position also has everything that its relay wrote.
		promoted := left.Timeline != 0 && left.Timeline != b.Timeline && !continuity.IsParkedAfter(left.LSN, b.At)
		if promoted && !gap.Promoted {
			gap.Promoted = true
			gap.PromotedIn = c.periodSinceFailover(ctx, b)
		}
		c.advanced = advanced{gap: &gap}
	case left.Advanced != nil && c.advanced.gap == nil:
		c.advanced = advanced{gap: left.Advanced, kept: true}
	}
	return c.advanced.gap != nil
}

// periodSinceFailover returns checkpoint.Gap.PromotedIn for a checkpoint that has no record of the failover. The caller holds writeLock.
func (c *Checkpointer) periodSinceFailover(ctx context.Context, b Beginning) string {
	if pending := c.advanced.gap; pending != nil && pending.Promoted {
		return pending.PromotedIn
	}
	if b.PromotedTwice {
		return "" // the server in between has taken its count along
	}
	ctx, cancel := context.WithTimeout(ctx, continuity.StoreTimeout)
	defer cancel()
	period, err := c.opt.Store.StatsPeriod(ctx)
	if err != nil {
		c.log.Warn("cannot count deleted rows after the failover", zap.Error(err), zap.Stringer("hint", health.RemedyOf(err)))
	}
	return period
}

// Advanced returns the gap of the pending check, or nil.
func (c *Checkpointer) Advanced() *checkpoint.Gap {
	c.writeLock.Lock()
	defer c.writeLock.Unlock()
	return c.advanced.gap
}

// keepAdvanced writes the pending check. The caller holds writeLock.
func (c *Checkpointer) keepAdvanced(ctx context.Context) error {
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

// AdvancedKept reports whether the stored checkpoint has the pending check, if there is one.
func (c *Checkpointer) AdvancedKept(ctx context.Context) bool {
	if c.writeLock.LockContext(ctx) != nil {
		return false
	}
	defer c.writeLock.Unlock()
	return c.advanced.gap == nil || c.advanced.kept
}

// EndAdvanced is called when it is known what is missing, and the gap is noted if there is one.
func (c *Checkpointer) EndAdvanced(ctx context.Context, gap checkpoint.Gap) {
	if c.writeLock.LockContext(ctx) != nil {
		return
	}
	defer c.writeLock.Unlock()
	if !c.advanced.is(gap) || c.opt.Gaps.Unwritten() {
		return // a later session has more to compare; or the next relay has to find the gap again
	}
	c.advanced = advanced{}
	if c.Disabled() {
		return
	}
	if err := continuity.CallStore(ctx, func(call context.Context) error { return c.opt.Store.NoteAdvanced(call, nil) }); err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		c.log.Debug("the comparison with Kafka will be repeated after the next reconnect", zap.Error(err))
	}
}
