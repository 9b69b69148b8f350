package relay

import (
	"errors"
	"slices"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// resume implements slot.Begin for one session. It collects the facts from which package continuity
// decides where the session begins.
type resume struct {
	term    *term
	loading *loading

	stored *checkpoint.Checkpoint
	found  slot.Found
	answer continuity.Start
	fresh  bool // it continues no earlier session
	alone  bool // see continuity.Prior.Alone
}

// Before implements slot.Begin.
func (r *resume) Before() error {
	_, err := r.loading.checkpoint()
	return err
}

// At implements slot.Begin.
func (r *resume) At(found slot.Found) (from pglogrepl.LSN, delivered bool, err error) {
	t := r.term
	r.found = found
	if found.Started != nil {
		t.startedSince.Store(&found.Started)
	}
	if r.stored, err = r.loading.checkpoint(); err != nil {
		return 0, false, err
	}
	if r.stored != nil {
		t.publication.endUnconfigured(r.stored, found)
	}
	if r.stored, err = continuity.CutToHistory(r.stored, found); err != nil {
		return 0, false, err
	}
	prior := t.prior(r.stored)
	t.took(max(found.Slot, prior.CheckpointStart(found)))
	t.publication.awaitPassedAgain(r.stored, found)
	t.publication.restartAfterStored(r.stored, found)
	if c := r.stored; c != nil && t.backfills.ComesFirst(c.Gaps) {
		if slices.ContainsFunc(c.Gaps, continuity.ReachesSlot) {
			t.gapEnd = found.Slot
		}
		t.gaps.StreamBegan(found.Slot)
		t.publication.compareCatalog(found.Published, r)
		return 0, false, backfill.ErrDue
	}
	r.fresh, r.alone = prior.SystemID == "", prior.Alone()
	if r.answer, err = prior.Decide(found); err != nil {
		return 0, false, err
	}
	if r.answer.Gap == nil && !t.opt.Source.Messages { // logical messages are in the WAL at every level
		if r.answer.Gap, err = prior.LeftOverGap(found, r.answer.From); err != nil {
			return 0, false, err
		}
	}
	if !t.skipGap(&r.answer) && r.answer.From > found.Slot {
		t.log.Info("resuming from the relay's last position, which is ahead of the slot's confirmed LSN",
			zap.Stringer("slot_lsn", found.Slot), zap.Stringer("begins_at", r.answer.From))
	}
	return r.answer.From, r.answer.Delivered, nil
}

// prior collects what is known from before a session.
func (t *term) prior(stored *checkpoint.Checkpoint) *continuity.Prior {
	p := &continuity.Prior{
		Stored: stored, Last: t.pump.proof.newest, MaxConfirmed: t.confirmer.Newest(), GapEnd: t.gapEnd, BackfilledTo: t.inherited.backfilledTo,
		Reserve: t.opt.Source.Reserve, Polls: t.opt.Source.Polls, UnrecordedFrom: t.checkpointer.UnrecordedFrom(),
	}
	if s := t.suspicion(); !t.opt.Source.Polls { // a cursor is restored with the rows
		p.Restored = s.restored && !s.slotKnown
		if s.lostQuarantine || stored != nil && stored.WentBack {
			p.LostQuarantine = s.quarantinedTo
		}
	}
	if claim := t.checkpointer.LastClaim(); claim != nil {
		p.Claim = *claim
	}
	if t.claim.Started() || t.inherited.resume != nil && t.attachedAt.Load() == nil {
		h := t.status.history()
		p.SystemID, p.Timeline = h.SystemID, h.Timeline
	}
	return p
}

// skipGap begins after a part of the WAL that gives no events, because there was no publication, or one
// without all columns. That part is in a gap. While earlier events are in flight, the slot stays where it is.
func (t *term) skipGap(answer *continuity.Start) (skips bool) {
	if skips = t.skipTo > answer.From; skips {
		t.log.Warn("skipping a WAL range that yields no events: it is part of a gap, which can only be backfilled from the table",
			zap.Stringer("from_lsn", answer.From), zap.Stringer("lsn", t.skipTo))
		*answer = continuity.Start{From: t.skipTo, Delivered: !t.pending(), Gap: answer.Gap}
	}
	return skips
}

// unpublishedAt returns the position at which a session ended, if that may be because the publication
// lacked the tables or columns there. Otherwise, or if the position is not known, it returns zero.
func (r *Relay) unpublishedAt(t *term, err error) pglogrepl.LSN {
	if left, ok := errors.AsType[*leftOutError](err); ok {
		return left.at
	}
	if at := catalog.CauseOf(err).At; at > 0 { // the server could not decode
		// Its transaction may have begun before the last one that came, and before the session.
		return max(at, t.tracker.Mark(), r.status.history().LSN)
	}
	if reject, ok := errors.AsType[*event.Reject](err); ok && r.streamed && !reject.Passing {
		return reject.LSN // rows without a column make no events
	}
	return 0
}
