package setup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// slotState describes the replication slot.
type slotState struct {
	info    slot.Info
	stored  *checkpoint.Checkpoint // nil if there is none
	used    bool                   // transactions were read from it; observed only where that matters
	replace bool                   // it has no publication and was never read, as when Patroni has created it
	claimed bool                   // a running relay has had its checkpoint
	unfit   error
}

func (s slotState) stays() bool        { return s.info.Exists && !s.replace }
func (s slotState) hasPublished() bool { return s.stored != nil && s.stored.LSN > 0 }

// hasBegun reports whether the slot has a checkpoint, and was not dropped on purpose.
func (s slotState) hasBegun() bool {
	return s.stored != nil && (s.stays() || s.stored.Publication != "")
}

func (o *observer) readSlot(ctx context.Context) error {
	s := &o.slot
	info, err := slot.Inspect(ctx, o.slotHost, o.Slot)
	if err != nil {
		return err
	}
	s.info = *info
	s.stored, err = readCheckpoint(ctx, o.primary, o.Slot)
	if err != nil {
		return err
	}
	publication, err := catalog.FindPublication(ctx, o.primary, o.Publication)
	if err != nil {
		return err
	}
	// A connector may have read its slot although the publication is missing.
	unowned := !info.Active && !s.stored.Known() && publication == nil && !o.WiderPublication
	if info.Exists && (unowned || o.own.lacking) {
		s.used, err = slot.Used(ctx, o.slotHost, o.Slot)
		s.replace = unowned && !s.used
		holder, _ := pg.Holder(ctx, o.primary, pg.ClaimLock+o.Slot)
		s.claimed = holder != ""
	}
	s.unfit = o.checkSlotUsable(ctx)
	return err
}

// checkSlotUsable returns why the slot can be neither used nor created, or nil.
func (o *observer) checkSlotUsable(ctx context.Context) (err error) {
	if o.slot.info.Exists {
		err = slot.CheckSlot(&o.slot.info, o.config.Database)
	} else {
		err = slot.CheckCapacity(ctx, o.slotHost)
	}
	if !o.slot.stays() && (err == nil || errors.Is(err, slot.ErrLost)) {
		err = o.checkReplication(ctx)
	}
	if err != nil || o.slot.stored == nil {
		return err
	}
	return catalog.CheckOwner(ctx, o.primary, o.Slot, o.slot.stored.Publication, o.Publication, o.Tables)
}

func (p *planner) checkSlot() error {
	s := p.slot
	// The quarantine of a slot that is gone is adopted, and a cursor is deleted only after the slot was created.
	blocker := slices.IndexFunc(p.others, func(n neighbour) bool { return n.exists && !n.Polls() && n.blocks(p.Topic) })
	hasRun := s.hasBegun() && s.stored.Epoch > 0
	switch {
	case s.unfit != nil:
		return s.unfit
	case p.server.standby && s.stored.Known() && !s.stays():
		return needsPrimary("the gap before a new slot must be recorded on the primary", nil)
	case blocker >= 0 && !hasRun && !p.Copy:
		return p.others[blocker].refusal(p.Slot, s.hasBegun())
	}
	return nil
}

func (p *planner) planSlot() error {
	s := p.slot
	step := newStep(finishing, "slot", p.Slot)
	if s.stays() {
		p.planSlotGaps()
		step.run = func(a *applier, ctx context.Context) error { return a.inheritCheckpoint(ctx, s.info) }
		if p.Failover && s.info.Failover != nil && !*s.info.Failover && !s.info.InRecovery { // a standby's own slot is never synchronized
			step.Note = "standbys do not synchronize it; to enable that, stop the relay and run on a replication connection: " +
				"ALTER_REPLICATION_SLOT " + p.Slot + " (FAILOVER true)"
		}
	} else {
		step.State = Created
		step.comment, step.sql = p.scriptSlot()
		step.run = func(a *applier, ctx context.Context) error { return a.addSlot(ctx, s) }
	}
	p.add(Step{phase: finishing, run: (*applier).markDatabase})
	p.add(step)
	p.add(Step{phase: finishing, run: (*applier).reportGaps})
	if p.Checkpoint {
		p.add(Step{phase: finishing, run: func(a *applier, ctx context.Context) error { return a.adoptQuarantines(ctx, s.info.Active) }})
	}
	return nil
}

// addSlot records what covers the events before the slot, a snapshot or a gap, and then creates it. It decides that
// itself, because the earlier steps may have upgraded or reset the checkpoint.
func (a *applier) addSlot(ctx context.Context, s slotState) error {
	if a.snapshots() {
		whyLater, err := a.oweSnapshot(ctx, s.info.SystemID)
		switch {
		case err != nil:
			return err
		case whyLater == "":
			a.step.Note = "the relay publishes a snapshot of the existing rows first"
			return a.beginSlot(ctx, s, false)
		case !s.replace:
			a.step.State = Later
			a.step.Note = whyLater
			return nil
		}
	}
	hasGap, err := a.recordSlotGap(ctx, s.info.SystemID)
	if err != nil {
		return err
	}
	if !hasGap && !a.snapshots() {
		a.report.Older = a.countRows(ctx)
	}
	return a.beginSlot(ctx, s, hasGap)
}

// beginSlot creates the slot, and records where it begins.
func (a *applier) beginSlot(ctx context.Context, s slotState, hasGap bool) error {
	options := slot.CreateOptions{Name: a.Slot, Failover: a.Failover, Standby: s.info.InRecovery, Wait: a.Wait, WaitFlag: "--wait"}
	start, err := checkpoint.Begin(ctx, a.primary, a.Slot, s.info.SystemID, func() (pglogrepl.LSN, error) {
		return a.createSlot(ctx, options, s.replace)
	})
	if err != nil {
		return err
	}
	a.report.StartLSN = start.String()
	if err := (catalog.FirstStart{Publication: a.Publication, Slot: a.Slot}).End(ctx, a.primary); err != nil {
		return err
	}
	if s.replace {
		a.step.Note = "replaces a slot that was never read, such as one created by Patroni"
	}
	if err := a.recordPublication(ctx); err != nil {
		return err
	}
	if hasGap {
		return a.endGaps(ctx, s.info.SystemID, start)
	}
	return a.recordOlderRows(ctx)
}

// oweSnapshot records that a snapshot is owed, so that the slot can be created before it. Otherwise it returns why
// the slot is left to the relay.
func (a *applier) oweSnapshot(ctx context.Context, systemID string) (whyLater string, err error) {
	holder, _ := pg.Holder(ctx, a.slotHost, pg.SnapshotLock+a.Slot)
	own, err := readCheckpoint(ctx, a.primary, a.Slot)
	switch {
	case err != nil:
		return "", err
	case a.OlderRows == SnapshotOnly:
		return "snapshot.mode=initial_only needs no slot", nil
	case holder != "": // its temporary slot has events that a new one would lack
		return "a relay is running the snapshot, and creates the slot", nil
	case own.Known():
		const why = "an earlier slot of this name is gone; the relay creates a new one, or asks for %q if events may be missing"
		return problem.Do(why, walpost.Recover).With(a.RelayFlags).String(), nil
	case own == nil && a.Connector: // it may have been taken over under another slot name
		other, err := a.inactiveNeighbour(ctx)
		if err != nil || other != "" {
			return fmt.Sprintf("the inactive slot %q has published these tables; the relay asks which slot to use", other), err
		}
	}
	err = checkpoint.NoteOwed(ctx, a.primary, a.Slot, systemID)
	if errors.Is(err, checkpoint.ErrNoStore) && a.Connector { // its relay would take a missing slot for a lost one
		return "", nil
	}
	if errors.Is(err, checkpoint.ErrNoStore) {
		return "without walpost's tables, the relay creates it after the snapshot; an event whose row is deleted before then can be lost", nil
	}
	return "", failed("record that a snapshot is owed", err)
}

// inactiveNeighbour returns the name of an inactive slot that has published the same tables, or "".
func (a *applier) inactiveNeighbour(ctx context.Context) (string, error) {
	others, err := a.neighbours(ctx, a.Slot, a.Tables)
	for _, other := range others {
		info, err := slot.Inspect(ctx, a.primary, other.Slot)
		if err != nil || info.Exists && !info.Active {
			return other.Slot, err
		}
	}
	return "", err
}
