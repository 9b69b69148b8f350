package relay

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/event"
	"github.com/walpost/walpost/slot"
)

// At every connection, this file decides where to begin, and whether the server and its slot
// are the ones from before. The comment of decideStart lists the cases.
//
// One case shows only when the server sends: whether it has the WAL that this process has read.
// Then sessionStart.proof is set, and pump.prove decides.

// priorState is what is known from before a session.
type priorState struct {
	// Of this process, if it has streamed already:
	systemID     string
	timeline     int32
	last         transaction   // the newest that it took from the stream
	maxConfirmed pglogrepl.LSN // the newest position that it may have confirmed
	instance     string        // its name, if it has claimed the checkpoint
	epoch        int64         // number of its claim of the checkpoint
	onlyClaim    bool          // no other has, between the start of the session and that claim
	restored     bool          // the server went back in time, and no session has begun since
	lostAside    pglogrepl.LSN // up to this commit, the quarantine may lack events that this process has set aside; zero: it lacks none
	gapEnd       pglogrepl.LSN // see Relay.gapEnd
	refilledTo   pglogrepl.LSN // see Relay.refilledTo

	// Of all instances: what is in the database; nil: nothing.
	stored *checkpoint.Checkpoint
}

// transaction is what identifies a transaction. It is the same in every replay of the same WAL. A polled row that does not tell
// when it was written has another time in each session. It is the same row as long as the server runs on, which has lost nothing then.
type transaction struct {
	commit, end pglogrepl.LSN // end is zero while it is being received
	xid         uint32
	time        time.Time
	server      string // see slot.History
}

func (t transaction) same(other transaction) bool {
	return t.commit == other.commit && t.xid == other.xid && (t.time.Equal(other.time) || t.server != "" && t.server == other.server)
}

// sessionStart says where a session begins.
type sessionStart struct {
	from      pglogrepl.LSN
	delivered bool // everything below from is delivered
	// proof asks the server to send the transaction at from once more. Only a server
	// that has the WAL which this process has read can do that.
	proof bool
	gap   *checkpoint.Gap // what the stream will not bring
	// maybeAdvanced says that the slot is further than the checkpoint. Either a relay has moved it there,
	// or an operator has, or it comes from another history of the server.
	maybeAdvanced bool
}

// startOverError says that the slot does not go on where this process was. The process
// forgets its own positions and begins again with what the database knows.
type startOverError struct {
	why string
	// moved says that the server is the one of before, and only its slot is not.
	moved bool
	// back says that the server lacks WAL that this process has read.
	back bool
	// slotKnown says that this session has read from the slot of before: only the database lacks something.
	slotKnown bool
	// aside says that the quarantine lacks what this process has written to it.
	aside bool
}

func (e *startOverError) Error() string { return e.why }

func startOver(format string, args ...any) error {
	return &startOverError{why: fmt.Sprintf(format, args...)}
}

// decideStart says where the next session begins.
//
// PostgreSQL accepts any start position and silently skips the commits below it, so the relay has to
// check continuity itself. A new process begins at the checkpoint if that is newer than the slot, as after
// a server crash (but see cutToHistory). Otherwise it begins at the slot, and records this gap;
// "compare" means slot_moved only if Kafka turns out to lack events (advancedslot.go):
//
//	nothing was published yet                                      none
//	  and the slot is not the one that init created                slot_moved
//	  and another client has read from the slot                    compare
//	the last relay stopped cleanly, and left the slot there        none
//	  and the server was restarted or promoted since               compare
//	  and the server lacks that relay's last checkpoint            slot_moved
//	the last relay stopped cleanly, and the slot has moved         slot_moved
//	the last relay was killed, the slot is at most 2 MB ahead      compare
//	the slot is further ahead, or was recreated                    slot_moved
//	the slot is beyond the point where the server was promoted     slot_missing
//	  or is ahead of the checkpoint, and was not synchronized      slot_missing
//	the database lost quarantine entries that the slot has passed  slot_missing
//	before PostgreSQL 16, a slot left from an earlier timeline     slot_missing (leftover.go)
//	another system identifier, after pg_upgrade                    upgraded
//	another system identifier, after a dump                        another_cluster
//
// A process that reconnects begins at the newest transaction that it has read, and confirms nothing until
// the server has sent that transaction again. It starts over as a new process if the server cannot, if
// the database lacks its quarantine entries, or if the slot is newer than the promotion or than what the
// process confirmed. Another cluster ends it with exit code 4, as does a missing or invalidated slot.
func (b *priorState) decideStart(found slot.Found) (sessionStart, error) {
	if b.systemID != "" {
		return b.continueProcess(found)
	}
	own := sessionStart{from: found.Slot}
	c := b.stored
	switch {
	case c == nil:
		return own, nil
	case c.LSN == 0:
		// Nothing was ever published from this slot, if it is the one that was made then.
		if c.Began == 0 || c.SystemID != found.SystemID || found.Slot <= c.Began || b.gapKnown(found) {
			return own, nil
		}
		unused, err := found.Unused(c.SavedAt)
		if err == nil && unused {
			own.gap = b.gapUntil(found, checkpoint.SlotMoved, "the slot was made anew before anything was published from the old one")
		}
		// A relay without rights has published what it read. Another program has not.
		if err == nil && !unused {
			own.maybeAdvanced, err = b.unproven(found)
		}
		return own, err
	case b.checkpointStart(found) > 0:
		return sessionStart{from: c.LSN, delivered: true}, nil
	case c.SystemID != found.SystemID && c.Original:
		own.gap = b.gapUntil(found, checkpoint.Upgraded, "the cluster was upgraded since, and nothing tells whether the slot came along")
		return own, nil
	case c.SystemID != found.SystemID:
		own.gap = b.gapUntil(found, checkpoint.AnotherCluster,
			fmt.Sprintf("events were published up to %s of another database cluster (system identifier %s), as before a dump", c.LSN, c.SystemID))
		return own, nil
	case c.LSN > found.WALEnd:
		return own, nil // it was read from another server
	}
	reason, why, err := b.notOurSlot(found)
	if err == nil && reason != "" {
		own.gap = b.gapUntil(found, reason, why)
	}
	if err == nil && reason == "" {
		own.maybeAdvanced, err = b.unproven(found)
	}
	return own, err
}

// unproven says that nothing tells whether a relay has moved the slot from the checkpoint to its position.
func (b *priorState) unproven(found slot.Found) (bool, error) {
	c := b.stored
	switch {
	case b.alone() && b.lostAside == 0: // it was this process
		return false, nil
	case c.SavedAt.IsZero(): // an older release has left the checkpoint
		return false, nil
	case b.gapKnown(found):
		return false, nil
	case !endedAt(found.Slot): // the last relay was killed
		return true, nil
	// A relay has left the slot there. But a server that was promoted or restored may have the slot of a later relay than
	// the one that wrote this checkpoint. Its position is then one of another WAL.
	case c.Timeline != 0 && c.Timeline != found.Timeline:
		return true, nil
	case found.Started == nil:
		return false, nil
	}
	return found.Started(c.SavedAt)
}

// PassedOver tells a command what the next relay would make of the slot: a gap that it would note, or whether it would compare
// the events with Kafka. A command that moves the checkpoint has to ask first, because nothing tells afterwards (I9).
func PassedOver(stored *checkpoint.Checkpoint, found slot.Found) (gap *checkpoint.Gap, maybe bool, err error) {
	start, err := (&priorState{stored: stored}).decideStart(found)
	return start.gap, start.maybeAdvanced, err
}

// checkpointStart is the position of the checkpoint, if the slot's own is not newer; else zero. A crash
// of the server takes a slot back. The checkpoint is in this database, so the WAL
// before it is in this server.
func (b *priorState) checkpointStart(found slot.Found) pglogrepl.LSN {
	c := b.stored
	if c == nil || c.SystemID != found.SystemID || c.LSN < found.Slot || c.LSN > found.WALEnd {
		return 0
	}
	return c.LSN
}

// cutToHistory takes a checkpoint back that is beyond the end of its timeline. A relay that still read from a
// standby of the old primary has written it on the new one. It counts up to where the two had the same WAL, and
// does not tell which rows of the new one are published. A command that made or advanced the slot after the promotion
// has left the checkpoint at the slot's position.
func (b *priorState) cutToHistory(found slot.Found) error {
	c := b.stored
	if c == nil || c.SystemID != found.SystemID || c.Timeline == 0 || c.Timeline == found.Timeline || c.LSN > found.WALEnd || c.LSN == found.Slot {
		return nil
	}
	end, ok, err := found.Ended(c.Timeline)
	if err == nil && ok && end < c.LSN {
		cut := *c
		cut.LSN, cut.PublishedBefore = end, ""
		b.stored = &cut
	}
	return err
}

// continueProcess is decideStart for a process that has streamed before.
func (b *priorState) continueProcess(found slot.Found) (sessionStart, error) {
	known := max(found.Slot, b.checkpointStart(found))
	promoted, younger, err := madeAfterPromotion(b.timeline, found)
	if err != nil {
		return sessionStart{}, err
	}
	switch {
	case b.systemID != found.SystemID:
		return sessionStart{}, &slot.Error{
			Kind:     slot.ErrForeign,
			Text:     fmt.Sprintf("the server is another database cluster: system identifier %s, was %s", found.SystemID, b.systemID),
			HintText: "if the database was moved or upgraded on purpose, restart walpost",
		}
	case b.stored != nil && !b.ours() && b.instance != "":
		return sessionStart{}, &startOverError{moved: b.stored.Epoch > b.epoch, back: b.stored.Epoch < b.epoch, why: fmt.Sprintf(
			"the checkpoint is not ours any more: %s has claimed it, or the server was promoted without our claim", b.stored.Owner)}
	case b.stored != nil && b.stored.WentBack:
		return sessionStart{}, &startOverError{back: true, aside: true, why: "the database lacks what this process has written to walpost.quarantine: it was restored"}
	case younger:
		return sessionStart{}, startOver("the slot %s the server was promoted at %s", pastPromotion(found), promoted)
	case found.Slot > b.maxConfirmed:
		return sessionStart{}, &startOverError{moved: true, why: fmt.Sprintf(
			"the slot is at %s, beyond %s which this process confirmed last: another instance, or an operator, moved it or made it anew", found.Slot, b.maxConfirmed)}
	case b.last.commit == 0 || known > b.last.commit:
		return sessionStart{from: known, delivered: true}, nil
	case found.WALEnd <= b.last.commit:
		return sessionStart{}, &startOverError{back: true, why: fmt.Sprintf(
			"the server's WAL ends at %s, before the transaction at %s which it had sent: it was restored, or is a standby that lacked it", found.WALEnd, b.last.commit)}
	}
	return sessionStart{from: b.last.commit, proof: true}, nil
}

// ours says that no other instance has claimed the checkpoint since this one did.
func (b *priorState) ours() bool { return b.instance != "" && b.stored.Owner == b.instance }

// alone says that no other instance has claimed the checkpoint since the session began in which this one did.
func (b *priorState) alone() bool { return b.ours() && b.onlyClaim }

// formerAhead is how far a slot can be beyond a checkpoint that an older release left.
const formerAhead = 64 << 20

// notOurSlot says why a slot that is newer than the checkpoint cannot be the one that
// the relay confirmed; empty: it can be. The reason is slot_missing where no operator can
// have meant to pass events over.
func (b *priorState) notOurSlot(found slot.Found) (reason, why string, err error) {
	c := b.stored
	if c.SavedAt.IsZero() || b.gapKnown(found) {
		return "", "", nil // an older release left it, which kept none of these rules; or the gap is known
	}
	promoted, younger, err := madeAfterPromotion(c.Timeline, found)
	switch {
	case err != nil:
		return "", "", err
	case younger:
		return checkpoint.SlotMissing, fmt.Sprintf("the slot %s the server was promoted at %s", pastPromotion(found), promoted), nil
	case b.lostAside >= c.LSN:
		// The relay has confirmed these events because they were in quarantine. A standby's slot can have that position without the entries.
		return checkpoint.SlotMissing, "the database has lost entries of the quarantine, and the slot may have passed their events", nil
	case endedAt(found.Slot) && c.Timeline == found.Timeline && c.Ahead != nil && *c.Ahead > 0 && found.Started != nil:
		// A relay writes its last checkpoint, in which nothing is ahead, before it leaves the slot there.
		if restarted, err := found.Started(c.SavedAt); err != nil || !restarted {
			return "", "", err
		}
		return checkpoint.SlotMoved, "the slot is newer than the checkpoint of the relay that has left it, as after a restore", nil
	case endedAt(found.Slot):
		return "", "", nil // a relay has left it there, and it was not moved since
	case c.Timeline != found.Timeline && found.Synced:
		return "", "", nil // the old primary's, which may be newer than the checkpoint that came along
	case c.Timeline != found.Timeline && (c.Ahead == nil || found.Slot > c.LSN+pglogrepl.LSN(*c.Ahead)):
		// An operator may have made the slot on the standby in advance. If it is a copy of the old
		// primary's, Kafka has all events that the table has.
		return checkpoint.SlotMissing, "the server was promoted, and nothing tells whether its slot is a copy of the old primary's", nil
	case c.Timeline != found.Timeline:
		return "", "", nil // a relay confirms nothing on a new timeline before the checkpoint says so
	case b.restored:
		return checkpoint.SlotMissing, "the server was restored, and nothing tells whether its slot is the one of before", nil
	case b.maxConfirmed > 0 && b.alone():
		if found.Slot > b.maxConfirmed {
			return checkpoint.SlotMoved, fmt.Sprintf("slot %s was moved or made anew while this instance was the only one", found.Slot), nil
		}
		return "", "", nil
	case c.Ahead == nil && found.Slot > c.LSN+formerAhead, c.Ahead != nil && *c.Ahead > 0 && found.Slot > c.LSN+pglogrepl.LSN(*c.Ahead):
		return checkpoint.SlotMoved, "the slot is further than any relay has confirmed it", nil
	case c.Ahead != nil && *c.Ahead == 0 && found.Slot > c.LSN:
		return checkpoint.SlotMoved, "the slot was advanced or made anew while no relay was running", nil
	case found.Slot <= b.refilledTo:
		return "", "", nil // a refill writes the checkpoint, and does not read the slot: after a crash of the server, that looks unused
	}
	if unused, err := found.Unused(c.SavedAt); err != nil || !unused {
		return "", "", err
	}
	return checkpoint.SlotMoved, "the slot was made after the last event was published", nil
}

// pastPromotion says in words how a slot has come there.
func pastPromotion(found slot.Found) string {
	if found.Synced {
		return "was synchronized further than the WAL that was replayed when"
	}
	return "was made after"
}

// madeAfterPromotion says whether a slot is beyond the end of a timeline. Then it was not there on that timeline, or the
// standby has not replayed all WAL that the slot had passed, as with a recovery target.
func madeAfterPromotion(timeline int32, found slot.Found) (promoted pglogrepl.LSN, is bool, err error) {
	if timeline == found.Timeline || timeline == 0 {
		return 0, false, nil
	}
	promoted, ok, err := found.Ended(timeline)
	return promoted, err == nil && ok && found.Slot > promoted, err
}

func (b *priorState) gapUntil(found slot.Found, reason, detail string) *checkpoint.Gap {
	gap := &checkpoint.Gap{From: max(b.stored.LSN, b.stored.Began), To: found.Slot, Reason: reason, Detail: detail}
	if reason != checkpoint.AnotherCluster { // there transaction ids say nothing
		gap.PublishedBefore = b.stored.PublishedBefore
	}
	return gap
}

// openEnded says that a gap was noted when the slot was gone.
func openEnded(c *checkpoint.Checkpoint) bool {
	return slices.ContainsFunc(c.Gaps, func(g checkpoint.Gap) bool { return g.To == 0 && !g.Unconfigured() })
}

// gapKnown says that a gap reaches up to the slot's position, or did until this process filled it.
func (b *priorState) gapKnown(found slot.Found) bool {
	return openEnded(b.stored) || b.gapEnd > 0 && b.gapEnd == found.Slot
}

// resume implements slot.Begin for one session.
type resume struct {
	relay   *Relay
	loading *loading
	stored  *checkpoint.Checkpoint
	found   slot.Found
	answer  sessionStart
	fresh   bool // as if this process had not streamed before
	alone   bool // see priorState
}

// Before implements slot.Begin.
func (r *resume) Before() error {
	_, err := r.loading.checkpoint()
	return err
}

// At implements slot.Begin.
func (r *resume) At(found slot.Found) (from pglogrepl.LSN, delivered bool, err error) {
	if r.stored, err = r.loading.checkpoint(); err != nil {
		return 0, false, err
	}
	r.found = found
	if r.stored != nil {
		r.relay.publication.endUnconfigured(r.stored, found)
	}
	b := r.relay.priorState(r.stored)
	if err := b.cutToHistory(found); err != nil {
		return 0, false, err
	}
	r.stored = b.stored
	r.relay.refills.took(max(found.Slot, b.checkpointStart(found)))
	r.relay.publication.awaitPassedAgain(r.stored, found)
	if c := r.stored; c != nil && r.relay.opt.Refill != nil && r.relay.refills.comeFirst(c) && !replaced(c.Tables, found.Published) {
		if openEnded(c) {
			r.relay.gapEnd = found.Slot
		}
		r.relay.gaps.slotBegan(found.Slot)
		return 0, false, errRefill
	}
	r.fresh, r.alone = b.systemID == "", b.stored != nil && b.alone()
	if r.answer, err = b.decideStart(found); err != nil {
		return 0, false, err
	}
	if r.answer.gap == nil && !r.relay.opt.Messages { // logical messages are in the WAL of each level
		if r.answer.gap, err = b.leftOverGap(found, r.answer.from); err != nil {
			return 0, false, err
		}
	}
	if !r.relay.skipGap(&r.answer) && r.answer.from > found.Slot {
		r.relay.log.Info("the slot is older than what is known, as after a crash of the server",
			zap.Stringer("slot_lsn", found.Slot), zap.Stringer("begins_at", r.answer.from))
	}
	return r.answer.from, r.answer.delivered, nil
}

// unpublishedAt is the position where a session has ended, if that may be because the publication did not have the
// tables there, or not all of their columns; zero: it has ended for another reason, or the position is not known.
func (r *Relay) unpublishedAt(err error) pglogrepl.LSN {
	if left, ok := errors.AsType[*leftOutError](err); ok {
		return left.at
	}
	if e, ok := errors.AsType[*slot.Error](err); ok && e.At > 0 { // the server could not decode
		// Its transaction may have begun before the last one that came, and before the session.
		return max(e.At, r.tracker.Mark(), r.status.history().LSN)
	}
	if reject, ok := errors.AsType[*event.Reject](err); ok && r.streamed && !reject.Passing {
		return reject.LSN // rows without a column make no events
	}
	return 0
}

// skipGap begins after the time in which there was no publication, or one without all
// columns. That part of the WAL gives no events, and it is known as a gap. While events from before it
// are in flight, the slot stays where it is. It passes the gap when they are settled.
func (r *Relay) skipGap(answer *sessionStart) (skips bool) {
	if skips = r.skipTo > answer.from; skips {
		r.log.Warn("beginning behind a part of the WAL that gives no events: it is in a gap, and only the table can have them",
			zap.Stringer("from_lsn", answer.from), zap.Stringer("lsn", r.skipTo))
		_, events, _ := r.tracker.Pending()
		*answer = sessionStart{from: r.skipTo, delivered: events == 0, gap: answer.gap}
	}
	return skips
}

// priorState collects what is known from before this session.
func (r *Relay) priorState(stored *checkpoint.Checkpoint) *priorState {
	b := &priorState{last: r.pump.newest, maxConfirmed: r.confirmer.newest(), gapEnd: r.gapEnd, refilledTo: r.refilledTo, stored: stored}
	b.restored = r.recovery.restored && !r.recovery.slotKnown && !r.opt.Polls // a cursor is restored with the rows
	if (r.recovery.lostAside || stored != nil && stored.WentBack) && !r.opt.Polls {
		b.lostAside = r.quarantine.keptUpTo()
	}
	if r.recovery.claimed.Load() {
		b.instance, b.onlyClaim, b.epoch = r.opt.Instance, r.recovery.onlyClaim.Load(), r.recovery.epoch
	}
	if !r.recovery.mustRecover() || r.goesOn {
		h := r.status.history()
		b.systemID, b.timeline = h.SystemID, h.Timeline
	}
	return b
}

// forgetPositions resets the positions because the database may have been restored.
// Everything in flight is delivered before that. It was committed once, even if the server does
// not have it any more.
func (r *Relay) forgetPositions(cause error) {
	newest := zap.Time("newest_event", r.status.newestEvent())
	if r.opt.Polls { // the cause speaks of positions, and those of a polled table are none of the WAL
		r.log.Warn("beginning again at the stored cursor: another instance has moved it, or the database was restored and may lack events that are in Kafka", newest)
		r.log.Debug("why the relay begins again", zap.Error(cause))
	} else {
		r.log.Warn("beginning again at the slot's own position: the database may lack events that are in Kafka", zap.Error(cause),
			zap.Stringer("published_up_to", r.tracker.Mark()), newest)
	}
	r.refills.taken.Store(0)
	r.gaps.requestRefillAt(time.Time{}) // the last request was for the gaps of the database before
	r.skipTo, r.refilledTo = 0, 0       // they are positions of the WAL of before
	r.publication.set(nil)              // it was restored, too
	r.initialFound = true
	r.resetPositions()
	e, _ := errors.AsType[*startOverError](cause)
	r.recovery.restored = e == nil || !e.moved
	r.recovery.slotKnown = e != nil && e.slotKnown
	r.recovery.wentBack = r.recovery.wentBack || e != nil && e.back
	r.recovery.lostAside = r.recovery.lostAside || e != nil && e.aside
}

// resetPositions makes the next session begin as that of a new process. Nothing may be in flight.
func (r *Relay) resetPositions() {
	r.goesOn = false
	r.refills.readsReplacement.Store(false)
	r.tracker.Reset()
	r.pump.reset()
	r.recovery.recoverAgain()
}

func isStartOver(err error) bool {
	_, ok := errors.AsType[*startOverError](err)
	return ok
}
