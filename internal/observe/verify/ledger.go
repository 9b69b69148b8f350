package verify

import (
	"slices"
	"time"

	"github.com/walpost/walpost/checkpoint"
)

// ledger compares the rows that cleanup has deleted with the records that have no row. It includes the lines outside
// the window, because their records may have arrived late.
type ledger struct {
	lines  []*ledgerLine
	byHour map[uint32]*ledgerLine
	// oldestUntimed is the time of the oldest deleted row whose id holds no time, if no such row is in the window.
	oldestUntimed time.Time
}

// ledgerLine covers the deleted rows of all tables whose ids hold the same hour.
type ledgerLine struct {
	hour           uint32 // since 1970; 0 for the ids that hold no time
	oldest, newest time.Time
	overlaps       bool // some of the rows are in the window
	contained      bool // all of them are
	deleted        checksum
	outside        int64 // for hour 0, the further deleted rows of tables that have none in the window

	found checksum // the first record of each event
	// duplicates are the further records. If an operator restored deleted rows, the relay published them again and the
	// ledger counted them again. Otherwise the duplicates in the window, which doubled holds, are findings.
	duplicates checksum
	doubled    sample
}

// checksum identifies a collection of events by the hashes of their ids.
type checksum struct{ events, sum, xor int64 }

func (c checksum) plus(d checksum) checksum {
	return checksum{c.events + d.events, c.sum + d.sum, c.xor ^ d.xor}
}

func (c *checksum) add(id uint64) { *c = c.plus(checksum{1, int64(id), int64(id)}) }

func hourOf(at time.Time) uint32 {
	if at.IsZero() {
		return 0
	}
	return uint32(at.Unix() / 3600)
}

// alignWindow widens a window to the full hour where it would split a line, because only whole lines can be compared.
func alignWindow(w window, cleaned []checkpoint.Cleaned) window {
	for _, c := range cleaned {
		splits := func(at time.Time) bool { return !at.IsZero() && c.Oldest.Before(at) && !c.Newest.Before(at) }
		if !c.Slice.IsZero() && splits(w.from) {
			w.from = c.Slice
		}
		if !c.Slice.IsZero() && splits(w.to) {
			w.to = c.Slice.Add(time.Hour)
		}
	}
	return w
}

// newLedger adds up the stored lines of all tables.
func newLedger(w window, cleaned []checkpoint.Cleaned) ledger {
	l := ledger{byHour: make(map[uint32]*ledgerLine)}
	for _, c := range cleaned {
		if c.Events == 0 {
			continue
		}
		line := l.byHour[hourOf(c.Slice)]
		if line == nil {
			line = l.add(ledgerLine{hour: hourOf(c.Slice), oldest: c.Oldest, newest: c.Newest, contained: true})
		}
		if c.Oldest.Before(line.oldest) {
			line.oldest = c.Oldest
		}
		if c.Newest.After(line.newest) {
			line.newest = c.Newest
		}
		overlaps := w.overlaps(c.Oldest, c.Newest)
		if !overlaps && c.Slice.IsZero() {
			line.outside += c.Events
			continue
		}
		line.deleted = line.deleted.plus(checksum{c.Events, c.Sum, c.Xor})
		line.overlaps = line.overlaps || overlaps
		line.contained = line.contained && w.contains(c.Oldest) && w.contains(c.Newest)
	}
	if untimed := l.byHour[0]; untimed != nil && !untimed.overlaps {
		l.oldestUntimed = untimed.oldest
		l.lines = slices.DeleteFunc(l.lines, func(line *ledgerLine) bool { return line == untimed })
		delete(l.byHour, 0)
	}
	return l
}

func (l *ledger) add(line ledgerLine) *ledgerLine {
	l.lines = append(l.lines, &line)
	l.byHour[line.hour] = &line
	return &line
}

func (l *ledger) clone() ledger {
	c := ledger{byHour: make(map[uint32]*ledgerLine), oldestUntimed: l.oldestUntimed}
	for _, line := range l.lines {
		c.add(*line)
	}
	return c
}

// covers reports whether a record belongs to a provable line. If its id holds no time, its timestamp decides.
func (l *ledger) covers(rec *entry) bool {
	line := l.byHour[rec.hour]
	belongs := rec.hour != 0 || rec.is(inWindow)
	return line != nil && line.provable() && belongs
}

// unbalancedHours returns the lines whose records may be in an unread period of the topics.
func (l *ledger) unbalancedHours() map[uint32]bool {
	hours := make(map[uint32]bool)
	for _, line := range l.lines {
		if line.unbalanced() {
			hours[line.hour] = true
		}
	}
	return hours
}

func (l *ledgerLine) provable() bool   { return l.overlaps && l.contained }
func (l *ledgerLine) unbalanced() bool { return l.provable() && l.found != l.deleted }

// restored reports whether restored rows explain the duplicates.
func (l *ledgerLine) restored() bool {
	return l.duplicates.events > 0 && l.found.plus(l.duplicates) == l.deleted
}

func (l *ledgerLine) finding() Finding {
	surplus := l.found.events - l.deleted.events
	return Finding{Partition: -1, Offset: -1, Time: l.oldest, Until: l.newest, Events: surplus, Deleted: l.deleted.events + l.outside}
}
