package verify

import "slices"

// group holds the rows and records of one id while the matcher pairs them.
type group struct {
	rows, records []entry
	taken         []bool // which records are accounted for
	due           bool   // one of the rows is in the window
	schemas       schemaRule
	copiedRows    int // how many rows dropCopiedRows removed; each explains one duplicate
}

// applyReplacements gives rows the content that an operator published in their place, and removes the replacements from
// the list. The newest replacement wins.
func applyReplacements(rows []entry, heaps heapList) []entry {
	for _, published := range rows {
		if !published.is(replacement) {
			continue
		}
		for i := range rows {
			row := &rows[i]
			if row.is(replacement) || heaps.of(row).source != published.origin {
				continue
			}
			if row.topic != published.topic || row.key != published.key {
				row.flags &^= ordered // it arrived there after newer events
			}
			row.setIf(edited, !row.sameRecord(published) || row.is(rejected))
			row.topic = published.topic
			row.key = published.key
			row.value = published.value
			row.flags = row.flags&^(rejected|pinned) | published.flags&pinned | replaced
		}
	}
	return slices.DeleteFunc(rows, func(e entry) bool { return e.is(replacement) })
}

// dropCopiedRows removes rows that an operator copied from an outbox table to its successor. They are the same events.
func dropCopiedRows(rows []entry, heaps heapList) (kept []entry, dropped int) {
	for i := len(rows) - 1; i > 0; i-- {
		row := &rows[i]
		if slices.ContainsFunc(rows[:i], func(e entry) bool {
			a, b := heaps.of(&e), heaps.of(row)
			inSuccessor := a.table != b.table && a.source == b.source
			sameEvent := row.sameRecord(e) && row.origin == e.origin && !row.is(rejected) && !e.is(rejected)
			return inSuccessor && sameEvent
		}) {
			rows = slices.Delete(rows, i, i+1)
			dropped++
		}
	}
	return rows, dropped
}

// unorderIfRestored exempts rows from the order check if they may have been restored after a cleanup (see ledgerLine).
// Their position in the table then differs from that of their events in Kafka.
func (g *group) unorderIfRestored(l *ledger) {
	published := 0
	for _, rec := range g.records {
		if !rec.is(replayed) && rec.gap == 0 && l.covers(&rec) {
			published++
		}
	}
	if published > 1 {
		for i := range g.rows {
			g.rows[i].flags &^= ordered
		}
	}
}

// take returns the first free record that fits, or nil.
func (g *group) take(fits func(*entry) bool) *entry {
	for i := range g.records {
		if !g.taken[i] && fits(&g.records[i]) {
			g.taken[i] = true
			return &g.records[i]
		}
	}
	return nil
}

// takeUnloggedReplays keeps the records of unknown replays from matching a row. It returns those that concern the window.
func (g *group) takeUnloggedReplays() (list []entry) {
	for i, rec := range g.records {
		g.taken[i] = rec.is(unloggedReplay)
		if g.taken[i] && (g.due || rec.is(inWindow)) {
			rec.setIf(duplicate, g.due)
			list = append(list, rec)
		}
	}
	return list
}

// takeBest returns the best record in a row's topic, or nil. A correct replay repairs a wrong original, so it ranks higher.
func (g *group) takeBest(row *entry) *entry {
	if row.is(rejected) {
		return nil
	}
	for _, fits := range []func(*entry) bool{
		func(e *entry) bool { return row.sameRecord(*e) && !e.is(replayed) },
		func(e *entry) bool { return row.sameRecord(*e) },
		func(e *entry) bool { return row.topic == e.topic && !e.is(replayed) },
		func(e *entry) bool { return row.topic == e.topic },
	} {
		if rec := g.take(fits); rec != nil {
			return rec
		}
	}
	return nil
}

// takeRepaired accounts for the wrong record that stays in Kafka after a row was replayed.
func (g *group) takeRepaired(row *entry) {
	repaired := func(e *entry) bool { return !e.is(replayed) && e.mismatch() == "" }
	if g.take(func(e *entry) bool { return repaired(e) && e.topic == row.topic }) == nil {
		g.take(repaired)
	}
}

// hasOtherEvent reports whether a different event uses the row's id in the same table or topic. A row with an
// identical record does not count, as it may be a copy.
func (g *group) hasOtherEvent(row *entry, heaps heapList) bool {
	return slices.ContainsFunc(g.rows, func(e entry) bool {
		switch {
		case e.is(rejected):
			return false
		case e.topic != row.topic:
			return heaps.of(&e).table == heaps.of(row).table
		}
		return !row.sameContent(e) || row.schema != e.schema
	})
}

// difference returns otherTopic, otherKey or otherValue for a record that belongs to none of the rows, and otherwise 0.
func (g *group) difference(row, rec *entry) uint16 {
	switch {
	case rec.topic != row.topic:
		// A replay may go to any topic, and an id that is not a UUID may belong to another table's event.
		if rec.is(replayed) || row.origin != 0 || slices.ContainsFunc(g.rows, func(e entry) bool { return e.topic == rec.topic }) {
			return 0
		}
		return otherTopic
	case slices.ContainsFunc(g.rows, rec.sameContent):
		return 0
	case rec.key != row.key:
		return otherKey
	case g.schemas.cannotCompare(row, rec):
		return 0
	}
	return otherValue
}

// isRepaired reports whether a logged replay published the row's correct record after a wrong one.
func (g *group) isRepaired(row, wrong *entry) bool {
	return slices.ContainsFunc(g.records, func(e entry) bool {
		switch {
		case !isLoggedReplay(e) || !row.sameRecord(e):
			return false
		case e.at.container() == wrong.at.container():
			return e.at > wrong.at
		}
		return !wrong.is(replayed) || e.gap >= wrong.gap // across partitions, only the times of replays give an order
	})
}

// originalOf returns the first fitting record of which record i is a repetition, or nil.
func (g *group) originalOf(i int, fits func(entry) bool) *entry {
	rec := &g.records[i]
	for j, other := range g.records {
		if j == i || other.is(unloggedReplay) {
			continue
		}
		counted := g.taken[j] || j < i
		isOriginal := counted && !other.is(replayed) && other.topic == rec.topic
		if rec.is(replayed) {
			isOriginal = counted || !other.is(replayed)
		}
		if isOriginal && fits(other) {
			return &g.records[j]
		}
	}
	return nil
}

func isLoggedReplay(e entry) bool { return e.is(replayed) && !e.is(unloggedReplay) }
