package continuity

import (
	"fmt"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/slot"
)

// Parked returns the last position that a relay confirms at a clean stop. end is the end of a WAL record.
//
// The relay leaves the slot past everything in the database, its own checkpoint included, because
// pg_upgrade refuses a slot with unread changes. So that position cannot be in the checkpoint, and the
// next relay must still notice if an operator has moved the slot. The position itself shows it: records
// and all positions that the server reports are multiples of eight, and this one is not.
func Parked(end pglogrepl.LSN) pglogrepl.LSN { return end - 3 }

// parkingRange is how far beyond its last checkpoint a relay parks the slot. Further on, a position that looks parked
// is one that an operator has moved by a number of bytes.
const parkingRange = 2 << 20

// looksParked reports whether a position has the form that Parked gives it.
func looksParked(lsn pglogrepl.LSN) bool { return lsn%8 == 5 }

// IsParkedAfter reports whether a relay whose last checkpoint is at saved can have parked the slot at a position. A
// checkpoint that no relay has saved sets no limit.
func IsParkedAfter(saved, slotAt pglogrepl.LSN) bool {
	return looksParked(slotAt) && (saved == 0 || saved < slotAt && slotAt <= saved+parkingRange)
}

// isParked reports whether a relay has left the slot at this position, or has found it there and saved none since.
func (b *Prior) isParked(slotAt pglogrepl.LSN) bool {
	return IsParkedAfter(b.Stored.LSN, slotAt) || looksParked(slotAt) && b.isAccountedFor(slotAt)
}

// AheadFor returns the Ahead of a checkpoint at lsn whose relay has had the slot at a later position. The reserve
// then begins at a parked position, which tells the next relay that a slot up to there is no stranger's.
func AheadFor(lsn, slotAt, reserve pglogrepl.LSN) pglogrepl.LSN {
	return Parked((slotAt+10)/8*8) - lsn + reserve // the first parked position from slotAt on
}

// isAccountedFor reports whether the last relay had the slot at this position or a later one: see AheadFor. A claim
// of a parked slot says so too.
func (b *Prior) isAccountedFor(slotAt pglogrepl.LSN) bool {
	if b.Stored.Ahead == nil || b.Reserve == 0 {
		return false
	}
	limit := b.Stored.LSN + pglogrepl.LSN(*b.Stored.Ahead)
	return slotAt+b.Reserve <= limit && looksParked(limit-b.Reserve)
}

// formerAhead is how far a slot can be ahead of a checkpoint whose Ahead is not known.
const formerAhead = 64 << 20

// notOurSlot returns why a slot that is ahead of the checkpoint cannot be the one that a relay confirmed,
// or "" if it can. The reason is slot_missing where no operator can have meant to skip events.
func (b *Prior) notOurSlot(found slot.Found) (reason, why string, err error) {
	c := b.Stored
	if c.SavedAt.IsZero() || b.gapKnown(found) {
		return "", "", nil // these rules do not hold for a checkpoint without saved_at; or the gap is known
	}
	if b.Polls {
		return "", "", nil // positions jump when a window opens, and the statement that recreates a cursor records its gap
	}
	promoted, younger, err := createdAfterPromotion(c.Timeline, found)
	switch {
	case err != nil:
		return "", "", err
	case younger:
		return checkpoint.SlotMissing, pastPromotion(found, promoted), nil
	case b.LostQuarantine >= c.LSN:
		// The relay confirmed these events because they were in quarantine. A standby's slot can have that position without the entries.
		return checkpoint.SlotMissing, "the database has lost entries of the quarantine, and the slot may have passed their events", nil
	case looksParked(found.Slot) && b.isAccountedFor(found.Slot):
		return "", "", nil // the last relay found the slot there, and saved no position
	case b.isParked(found.Slot) && c.Timeline == found.Timeline && c.Ahead != nil && *c.Ahead > 0 && found.Started != nil:
		// A relay writes its last checkpoint, with Ahead zero, before it parks the slot.
		if restarted, err := found.Started(c.SavedAt); err != nil || !restarted {
			return "", "", err
		}
		return checkpoint.SlotMoved, "the slot is newer than the checkpoint of the relay that has left it, as after a restore", nil
	case b.isParked(found.Slot):
		return "", "", nil
	case looksParked(found.Slot) && c.ExactEpoch != c.Epoch && c.Ahead != nil && *c.Ahead == 0:
		return "", "", nil // a relay that stores no ExactEpoch may have parked it at any distance, so Kafka is compared
	case c.Timeline != found.Timeline && found.Synced:
		return "", "", nil // the old primary's slot, which may be ahead of the replicated checkpoint
	case c.Timeline != found.Timeline && (c.Ahead == nil || found.Slot > c.LSN+pglogrepl.LSN(*c.Ahead)):
		// An operator may have created the slot on the standby in advance.
		return checkpoint.SlotMissing, "the server was promoted, and walpost cannot determine whether its slot is a copy of the old primary's", nil
	case c.Timeline != found.Timeline:
		return "", "", nil // a relay confirms nothing on a new timeline before the checkpoint has it
	case b.Restored:
		return checkpoint.SlotMissing, "the server was restored, and walpost cannot determine whether its slot is the original one", nil
	case b.MaxConfirmed > 0 && b.Alone():
		if found.Slot > b.MaxConfirmed {
			return checkpoint.SlotMoved, fmt.Sprintf("slot %s was moved or recreated while this instance was the only one", found.Slot), nil
		}
		return "", "", nil
	case c.Ahead == nil && found.Slot > c.LSN+formerAhead, c.Ahead != nil && *c.Ahead > 0 && found.Slot > c.LSN+pglogrepl.LSN(*c.Ahead):
		return checkpoint.SlotMoved, "the slot is ahead of the last position that a relay confirmed", nil
	case c.Ahead != nil && *c.Ahead == 0 && found.Slot > c.LSN:
		return checkpoint.SlotMoved, "the slot was advanced or recreated while no relay was running", nil
	case found.Slot <= b.BackfilledTo, b.isAccountedFor(found.Slot):
		return "", "", nil // the checkpoint was written without reading the slot, which looks unused after a server crash
	}
	if unused, err := found.Unused(c.SavedAt); err != nil || !unused {
		return "", "", err
	}
	return checkpoint.SlotMoved, "the slot was created after the last event was published", nil
}

// unproven reports whether nothing shows that a relay moved the slot from the checkpoint to its position.
func (b *Prior) unproven(found slot.Found) (bool, error) {
	c := b.Stored
	switch {
	case b.Alone() && b.LostQuarantine == 0 && !b.Claim.IsLostIn(c) && found.Slot <= max(b.MaxConfirmed, b.BackfilledTo):
		// It was this process, or it has read all rows since. A backfill's claim alone says nothing of the slot.
		return false, nil
	case c.SavedAt.IsZero(): // a checkpoint that was upgraded from version 1
		return false, nil
	case b.gapKnown(found):
		return false, nil
	case !b.isParked(found.Slot): // the last relay was killed
		return true, nil
	// A relay parked the slot. But a promoted or restored server may have the slot of a later relay than
	// the one that wrote this checkpoint, and then the position belongs to other WAL.
	case c.Timeline != 0 && c.Timeline != found.Timeline:
		return true, nil
	case found.Started == nil:
		return false, nil
	}
	return found.Started(c.SavedAt)
}

// createdAfterPromotion reports whether a slot is beyond the end of a timeline. Then it did not exist on
// that timeline, or the standby did not replay all WAL that the slot had passed, as with a recovery target.
func createdAfterPromotion(timeline int32, found slot.Found) (promoted pglogrepl.LSN, is bool, err error) {
	if timeline == found.Timeline || timeline == 0 {
		return 0, false, nil
	}
	promoted, ok, err := found.Ended(timeline)
	return promoted, err == nil && ok && found.Slot > promoted, err
}

// promotedTwice reports whether the server descends from a timeline that is newer than the given one. Their numbers do not
// show that, because a promotion skips those that the archive has.
func promotedTwice(timeline int32, found slot.Found) (bool, error) {
	for between := timeline + 1; timeline > 0 && between < found.Timeline; between++ {
		if _, ancestor, err := found.Ended(between); ancestor || err != nil {
			return ancestor, err
		}
	}
	return false, nil
}

// pastPromotion describes such a slot.
func pastPromotion(found slot.Found, promoted pglogrepl.LSN) string {
	how := "was made after"
	if found.Synced {
		how = "was synchronized further than the WAL that was replayed when"
	}
	return fmt.Sprintf("the slot %s the server was promoted at %s", how, promoted)
}

// LeftOverGap returns the gap of a slot that did not move while another server was the primary, or nil.
// The session begins at from.
//
// A primary keeps its slot when it becomes a standby, and still has it when it is promoted again. If the
// primary in between ran with wal_level = replica, its WAL has no rows for logical decoding. PostgreSQL 16
// and later invalidate the slot for that. Older versions silently send nothing of that WAL (I9).
func (b *Prior) LeftOverGap(found slot.Found, from pglogrepl.LSN) (*checkpoint.Gap, error) {
	if b.Stored == nil || found.Info == nil || found.Info.ServerVersion >= 160000 {
		return nil, nil
	}
	if b.Timeline == found.Timeline || b.Stored.Timeline == found.Timeline {
		return nil, nil // a relay has decided it
	}
	// The previous timeline lies between the ends of the last two.
	var ends []pglogrepl.LSN
	for timeline := found.Timeline - 1; timeline > 0 && len(ends) < 2; timeline-- {
		end, ancestor, err := found.Ended(timeline)
		if err != nil {
			return nil, err
		}
		if ancestor {
			ends = append(ends, end)
		}
	}
	if len(ends) < 2 || found.Slot > ends[1] || from >= ends[0] {
		return nil, nil
	}
	gap := b.gapUntil(found, checkpoint.SlotMissing, fmt.Sprintf(
		"another server was the primary from %s on, and the slot did not move meanwhile; if that one had wal_level = replica, PostgreSQL sends none of its events", ends[1]))
	gap.To = ends[0]
	return gap, nil
}
