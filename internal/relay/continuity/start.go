package continuity

import (
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/slot"
)

// Prior is what is known before a replication session.
type Prior struct {
	// Stored is the checkpoint in the database, or nil.
	Stored *checkpoint.Checkpoint

	// SystemID and Timeline are those of the session that this one continues. They are zero if the
	// relay starts from the database's knowledge alone.
	SystemID string
	Timeline int32
	// Last is the newest transaction that the relay took from the stream.
	Last Transaction
	// MaxConfirmed is the newest position that this process may have confirmed.
	MaxConfirmed pglogrepl.LSN
	// UnrecordedFrom is where this process last started to stream without a checkpoint, or zero.
	UnrecordedFrom pglogrepl.LSN
	// Claim is this process's latest claim of the checkpoint.
	Claim Claim
	// Restored says that the server went back in time, and nothing vouches for its slot.
	Restored bool
	// LostQuarantine is the commit up to which the quarantine may lack events that this process put there.
	LostQuarantine pglogrepl.LSN
	// GapEnd is where the slot was when this process backfilled an open-ended gap.
	GapEnd pglogrepl.LSN
	// BackfilledTo is the position up to which this process has proven that Kafka has every row.
	BackfilledTo pglogrepl.LSN
	// Reserve is how far beyond the slot's position a claim lets a relay confirm.
	Reserve pglogrepl.LSN
	// Polls says that the slot is a polling cursor.
	Polls bool
}

// Claim is a process's claim of the checkpoint. The zero value is no claim.
type Claim struct {
	Instance string
	Epoch    int64
	// LSN is the position of the claimed checkpoint.
	LSN pglogrepl.LSN
	// Uncontested says that no other instance claimed the checkpoint between the session's start and this claim.
	Uncontested bool
}

// IsSupersededIn reports whether a checkpoint shows a later claim. A restored one has a lower epoch instead. Both may be nil.
func (c *Claim) IsSupersededIn(stored *checkpoint.Checkpoint) bool {
	return c != nil && stored != nil && (stored.Epoch > c.Epoch || stored.Epoch == c.Epoch && stored.Owner != c.Instance)
}

// IsLostIn reports whether a checkpoint is older than the claim. The database may then lack quarantine entries of
// earlier claims, which the store does not look for. The claim may be nil.
func (c *Claim) IsLostIn(stored *checkpoint.Checkpoint) bool {
	return c != nil && stored.Epoch < c.Epoch
}

// Transaction identifies a transaction in every replay of the same WAL.
type Transaction struct {
	Commit pglogrepl.LSN
	End    pglogrepl.LSN // zero while it is being received
	XID    uint32
	Time   time.Time
	Server string // see slot.History
}

// Same compares two transactions. A polled row without a time column has another time in each session,
// but is the same row as long as the server has not restarted.
func (t Transaction) Same(other Transaction) bool {
	return t.Commit == other.Commit && t.XID == other.XID && (t.Time.Equal(other.Time) || t.Server != "" && t.Server == other.Server)
}

// Start says where a session begins.
type Start struct {
	From pglogrepl.LSN
	// Delivered says that everything below From is delivered.
	Delivered bool
	// Proof asks the server to send the transaction at From again. Only a server that has the WAL
	// which this process read can do that.
	Proof bool
	// Gap is what the stream will not bring, or nil.
	Gap *checkpoint.Gap
	// MaybeAdvanced says that the slot is ahead of the checkpoint, and only a comparison with Kafka
	// shows whether a relay moved it there.
	MaybeAdvanced bool
	// PromotedTwice says, with MaybeAdvanced, that a timeline lies between the checkpoint's and the server's.
	PromotedTwice bool
}

// StartOverError says that the slot does not continue where this process was. The relay ends its term
// and starts from the database's knowledge.
type StartOverError struct {
	Why string
	// Moved says that the server is the same, and only its slot has moved.
	Moved bool
	// WentBack says that the server lacks WAL that this process has read.
	WentBack bool
	// SlotKnown says that the session read from the same slot, and only the database lacks something.
	SlotKnown bool
	// LostQuarantine says that the quarantine lacks what this process wrote to it.
	LostQuarantine bool
}

func (e *StartOverError) Error() string { return e.Why }

// Decide says where the next session begins.
//
// PostgreSQL accepts any start position and silently skips the commits below it, so the relay has to
// check continuity itself. A new process begins at the checkpoint if that is newer than the slot, as after
// a server crash (but see CutToHistory). Otherwise it begins at the slot, and records this gap;
// "compare" means slot_moved only if Kafka turns out to lack events:
//
//	nothing was published yet                                      none
//	  and the slot is not the one that init created                slot_moved
//	  and another client has read from the slot                    compare
//	the last relay stopped cleanly, and left the slot there        none
//	  and the server was restarted or promoted since               compare
//	  and the server lacks that relay's last checkpoint            slot_moved
//	the last relay stopped cleanly, and the slot has moved         slot_moved
//	the last relay was killed, the slot is within its reserve      compare
//	the slot is further ahead, or was recreated                    slot_moved
//	the slot is beyond the point where the server was promoted     slot_missing
//	  or is ahead of the checkpoint, and was not synchronized      slot_missing
//	the database lost quarantine entries that the slot has passed  slot_missing
//	before PostgreSQL 16, a slot left from an earlier timeline     slot_missing (LeftOverGap)
//	another system identifier, after pg_upgrade                    upgraded
//	another system identifier, after a dump                        another_cluster
//
// A polling cursor that is ahead of the checkpoint is no gap: its position jumps when a window opens.
//
// A process that reconnects begins at the newest transaction that it has read, and confirms nothing until
// the server has sent that transaction again. It starts over as a new process if the server cannot, if
// the database lacks its quarantine entries, or if the slot is newer than the promotion or than what the
// process confirmed. Another cluster ends it with exit code 4, as does a missing or invalidated slot.
func (b *Prior) Decide(found slot.Found) (Start, error) {
	if b.SystemID != "" {
		return b.reconnect(found)
	}
	start, err := b.firstSession(found)
	if err == nil && start.MaybeAdvanced {
		start.PromotedTwice, err = promotedTwice(b.Stored.Timeline, found)
	}
	return start, err
}

// firstSession is Decide for a process that starts from the database's knowledge.
func (b *Prior) firstSession(found slot.Found) (Start, error) {
	own := Start{From: found.Slot}
	c := b.Stored
	switch {
	case c == nil:
		return own, nil
	case c.LSN == 0:
		// Nothing was ever published from this slot, if it is the one that init created.
		if c.Began == 0 || c.SystemID != found.SystemID || found.Slot <= c.Began || b.gapKnown(found) {
			return own, nil
		}
		if b.UnrecordedFrom == c.Began && found.Slot <= b.MaxConfirmed && !b.Restored {
			return own, nil // this process has read the whole slot, and got its privileges late
		}
		unused, err := found.Unused(c.SavedAt)
		if err == nil && unused {
			own.Gap = b.gapUntil(found, checkpoint.SlotMoved, "the slot was recreated before anything was published from the old one")
		}
		// A relay without privileges has published what it read. Another program has not.
		if err == nil && !unused {
			own.MaybeAdvanced, err = b.unproven(found)
		}
		return own, err
	case b.CheckpointStart(found) > 0:
		return Start{From: c.LSN, Delivered: true}, nil
	case c.SystemID != found.SystemID && c.Original:
		own.Gap = b.gapUntil(found, checkpoint.Upgraded, "the cluster was upgraded since, and walpost cannot determine whether the slot was migrated")
		return own, nil
	case c.SystemID != found.SystemID:
		own.Gap = b.gapUntil(found, checkpoint.AnotherCluster,
			fmt.Sprintf("events were published up to %s of another database cluster (system identifier %s), as before a dump", c.LSN, c.SystemID))
		return own, nil
	case c.LSN > found.WALEnd:
		return own, nil // the position is of another server
	}
	reason, why, err := b.notOurSlot(found)
	if err == nil && reason != "" {
		own.Gap = b.gapUntil(found, reason, why)
	}
	if err == nil && reason == "" {
		own.MaybeAdvanced, err = b.unproven(found)
	}
	return own, err
}

// PassedOver shows a command what the next relay would make of the slot: the gap that it would note, or
// whether it would compare the events with Kafka. A command that moves the checkpoint has to check this
// first, because the evidence is gone afterwards (I9).
func PassedOver(stored *checkpoint.Checkpoint, found slot.Found) (gap *checkpoint.Gap, maybe bool, err error) {
	start, err := (&Prior{Stored: stored}).Decide(found)
	return start.Gap, start.MaybeAdvanced, err
}

// CheckpointStart returns the checkpoint's position if the slot's is not newer, or else zero. A server
// crash sets a slot back. The checkpoint is in this database, so the WAL before it is on this server.
func (b *Prior) CheckpointStart(found slot.Found) pglogrepl.LSN {
	c := b.Stored
	if c == nil || c.SystemID != found.SystemID || c.LSN < found.Slot || c.LSN > found.WALEnd {
		return 0
	}
	return c.LSN
}

// CutToHistory returns a checkpoint whose position is not beyond the end of its timeline. A relay that
// still read from a standby of the old primary can have written such a position on the new one. It counts
// only as far as both had the same WAL. A checkpoint at the slot's position is left alone: a command
// created or advanced the slot after the promotion.
func CutToHistory(c *checkpoint.Checkpoint, found slot.Found) (*checkpoint.Checkpoint, error) {
	if c == nil || c.SystemID != found.SystemID || c.Timeline == 0 || c.Timeline == found.Timeline || c.LSN > found.WALEnd || c.LSN == found.Slot {
		return c, nil
	}
	end, ok, err := found.Ended(c.Timeline)
	if err != nil || !ok || end >= c.LSN {
		return c, err
	}
	cut := *c
	cut.LSN, cut.PublishedBefore = end, ""
	return &cut, nil
}

// reconnect is Decide for a process that continues its previous session.
func (b *Prior) reconnect(found slot.Found) (Start, error) {
	known := max(found.Slot, b.CheckpointStart(found))
	promoted, younger, err := createdAfterPromotion(b.Timeline, found)
	if err != nil {
		return Start{}, err
	}
	switch {
	case b.SystemID != found.SystemID:
		return Start{}, &problem.Error{
			Kind: slot.ErrForeign,
			Text: fmt.Sprintf("the server belongs to another database cluster: system identifier %s, was %s", found.SystemID, b.SystemID),
			Fix:  problem.Plain("if the database was moved or upgraded on purpose, restart walpost"),
		}
	case b.Stored != nil && (!b.ours() || b.Stored.Epoch < b.Claim.Epoch) && b.Claim.Instance != "":
		return Start{}, &StartOverError{Moved: b.Stored.Epoch > b.Claim.Epoch, WentBack: b.Stored.Epoch < b.Claim.Epoch, Why: fmt.Sprintf(
			"this relay no longer owns the checkpoint: %s has claimed it, or a standby was promoted before it received this relay's claim", b.Stored.Owner)}
	case b.Stored != nil && b.Stored.WentBack:
		return Start{}, &StartOverError{WentBack: true, LostQuarantine: true, Why: "the database was restored: rows that this relay wrote to walpost.quarantine are missing"}
	case younger:
		return Start{}, &StartOverError{Why: pastPromotion(found, promoted)}
	case found.Slot > b.MaxConfirmed:
		return Start{}, &StartOverError{Moved: true, Why: fmt.Sprintf(
			"the slot is at %s, beyond this relay's last confirmed LSN %s: another instance or an operator advanced or recreated it", found.Slot, b.MaxConfirmed)}
	case b.Last.Commit == 0 && b.Stored == nil && b.Claim.Instance != "" && found.Slot < b.MaxConfirmed:
		return Start{}, &StartOverError{SlotKnown: true, Why: fmt.Sprintf(
			"the slot went back to %s, and the checkpoint, which records what was published, could not be read", found.Slot)}
	case b.Last.Commit == 0 || known > b.Last.Commit:
		return Start{From: known, Delivered: true}, nil
	case found.WALEnd <= b.Last.Commit:
		return Start{}, &StartOverError{WentBack: true, Why: fmt.Sprintf(
			"the server's WAL ends at %s, before the transaction already received at %s: the server was restored, or is a standby that lacked the transaction", found.WALEnd, b.Last.Commit)}
	}
	return Start{From: b.Last.Commit, Proof: true}, nil
}

// ours reports whether no other instance has claimed the checkpoint since this one did.
func (b *Prior) ours() bool {
	return b.Stored != nil && b.Claim.Instance != "" && b.Stored.Owner == b.Claim.Instance
}

// Alone reports whether no other instance has claimed the checkpoint since the session began in which
// this one did.
func (b *Prior) Alone() bool { return b.ours() && b.Claim.Uncontested }

// gapUntil returns a gap from the checkpoint to the slot.
func (b *Prior) gapUntil(found slot.Found, reason, detail string) *checkpoint.Gap {
	gap := SlotGone(b.Stored, reason, detail)
	gap.To = found.Slot
	if gap.FromDump() {
		gap.PublishedBefore = "" // transaction ids mean nothing here
	}
	return &gap
}

// gapKnown reports whether a gap reaches up to the slot's position, or did until this process filled it.
func (b *Prior) gapKnown(found slot.Found) bool {
	return slices.ContainsFunc(b.Stored.Gaps, ReachesSlot) || b.GapEnd > 0 && b.GapEnd == found.Slot
}

// IsAheadWithoutGap reports whether a slot has passed the checkpoint, and no open gap covers all events in between.
func IsAheadWithoutGap(c *checkpoint.Checkpoint, slotAt pglogrepl.LSN) bool {
	from := max(c.LSN, c.Began)
	return from > 0 && slotAt > from && !slices.ContainsFunc(c.Gaps, func(g checkpoint.Gap) bool {
		return ReachesSlot(g) || g.To >= slotAt && !g.Only && !isOfKafka(g)
	})
}

// ReachesSlot reports whether a gap covers the events up to the slot, wherever that is. A gap for what Kafka
// has lost does not: it may concern only some topics, and an operator gives it up without regard to the slot.
func ReachesSlot(g checkpoint.Gap) bool {
	return OpenEnded(g) && !isOfKafka(g)
}

func isOfKafka(g checkpoint.Gap) bool {
	return g.Reason == checkpoint.KafkaLost || g.Reason == checkpoint.AnotherKafka
}
