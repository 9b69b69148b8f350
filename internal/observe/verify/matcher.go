package verify

import (
	"cmp"
	"slices"
)

// matcher pairs rows with their records. It sees only entries, and queries no server.
type matcher struct {
	inv          *inventory
	sharedTopics bool // see Options.Shared
	schemas      schemaRule

	tally    *tally
	suspects *suspects
	batch    []suspectRow // until join hands them over
	sharing  topicSharing
}

// match compares the rows and records of one id. Different tables can use the same id, so the topic decides which
// belong together.
func (m *matcher) match(rows, records []entry) error {
	rows = applyReplacements(rows, m.inv.rows.heaps)
	rows, copiedRows := dropCopiedRows(rows, m.inv.rows.heaps)
	due := false
	for i := range rows {
		if rows[i].is(inWindow) {
			due = true
			m.tally.countEvent(rows[i].id)
		}
	}
	if isPlainPair(rows, records) {
		return m.comparePair(&rows[0], &records[0])
	}
	g := &group{rows: rows, records: records, taken: make([]bool, len(records)), due: due, schemas: m.schemas, copiedRows: copiedRows}
	g.unorderIfRestored(&m.tally.ledger)
	if err := m.suspects.records.add(g.takeUnloggedReplays()...); err != nil {
		return err
	}
	if err := m.matchRows(g); err != nil {
		return err
	}
	for i, taken := range g.taken {
		if !taken {
			if err := m.matchSurplus(g, i); err != nil {
				return err
			}
		}
	}
	return nil
}

// isPlainPair recognizes nearly every event: one row, and one ordinary record in its topic.
func isPlainPair(rows, records []entry) bool {
	single := len(rows) == 1 && len(records) == 1
	return single && rows[0].topic == records[0].topic && !rows[0].is(rejected) && !records[0].is(unloggedReplay)
}

// matchRows gives each row the record that fits it best.
func (m *matcher) matchRows(g *group) error {
	var unmatched, matchedByReplay []*entry
	for i := range g.rows {
		row := &g.rows[i]
		rec := g.takeBest(row)
		if rec == nil {
			unmatched = append(unmatched, row)
			continue
		}
		if rec.is(replayed) {
			matchedByReplay = append(matchedByReplay, row)
		}
		if row.is(inWindow) && g.hasOtherEvent(row, m.inv.rows.heaps) {
			m.tally.add(findingAt(SharedID, rec.at))
		}
		if err := m.comparePair(row, rec); err != nil {
			return err
		}
		if row.sameContent(*rec) {
			m.compareOthers(g, row, rec)
		}
	}
	for _, row := range unmatched {
		if rec := g.take(func(e *entry) bool { return !e.is(replayed) && !row.is(rejected) }); rec != nil {
			m.suspect(WrongTopic, row, rec.at)
		} else {
			m.suspect(Missing, row, 0)
		}
	}
	for _, row := range matchedByReplay {
		g.takeRepaired(row)
	}
	return nil
}

// comparePair compares a row with its record, and queues the event for the order check.
func (m *matcher) comparePair(row, rec *entry) error {
	switch {
	case row.key != rec.key:
		m.suspect(WrongKey, row, rec.at)
		return nil
	case m.schemas.cannotCompare(row, rec):
		if row.is(inWindow) {
			m.tally.ValuesNotCompared++
		}
	case row.value != rec.value:
		m.suspect(Changed, row, rec.at)
	case row.is(edited):
		m.suspect("", row, rec.at)
	}
	table := m.inv.rows.heaps.of(row).table
	m.sharing.add(rec.topic, table)
	if !row.is(ordered) || !rec.is(keyed) {
		if row.is(inWindow) {
			m.tally.Orderless++
		}
		return nil
	}
	return m.suspects.byKey.add(entry{
		id: row.id, key: keyInTable(rec.key, rec.topic, table), order: row.order, at: rec.at, gap: rec.gap, origin: uint32(table) + 1,
		flags: row.flags&(inWindow|pinned) | rec.flags&(inKeyPartition|replayed),
	})
}

// compareOthers checks the further records of a row that has a correct one. Any producer can forge an id, a replay's
// header and a timestamp, so each record must have its row's content, whatever else explains it.
func (m *matcher) compareOthers(g *group, row, correct *entry) {
	suspected := false
	for i := range g.records {
		rec := &g.records[i]
		switch difference := g.difference(row, rec); {
		case difference == 0:
		case g.isRepaired(row, rec):
			if row.is(inWindow) {
				m.tally.Mended++
			}
			if !correct.is(replayed) && !rec.is(replayed) && len(g.rows) == 1 {
				g.taken[i] = true // so that it does not also count as a duplicate
			}
		case !rec.is(replayed): // judgeRecord decides, as it may belong to another event that the database has lost
			rec.flags = rec.flags&^mismatchBits | difference
		case !suspected:
			suspected = true
			m.suspect((&entry{flags: difference}).mismatch(), row, rec.at)
		}
	}
}

// matchSurplus handles record i, which no row has taken.
func (m *matcher) matchSurplus(g *group, i int) error {
	rec := g.records[i]
	original := g.originalOf(i, func(entry) bool { return true })
	wrongContent := rec.mismatch() == Changed || rec.mismatch() == WrongKey
	switch {
	case original == nil && g.due && wrongContent: // it follows a replayed record
		return m.suspects.records.add(rec)
	case original == nil:
		return m.matchRowless(&rec)
	case rec.is(replayed):
		if rec.is(inWindow) {
			m.tally.Replayed++
		}
		return nil
	case !g.due && !rec.is(inWindow) && !m.tally.ledger.covers(&rec):
		return nil
	case g.copiedRows > 0 && rec.mismatch() == "": // the relay may have published each copy
		g.copiedRows--
		m.tally.settle("repeated", "", "their rows were copied to another table")
		return nil
	}
	rec.flags |= duplicate
	rec.setIf(inWindow, g.due) // a duplicate of an event in the window counts whenever it was written
	rec.gap = cmp.Or(rec.gap, original.gap)
	// A backfill explains a record with new content only together with a replay, even if the row is deleted.
	if g.originalOf(i, rec.sameContent) == nil && !slices.ContainsFunc(g.records, isLoggedReplay) {
		rec.gap = 0
	}
	return m.suspects.records.add(rec)
}

// matchRowless handles a record whose row was deleted, was not read, or never existed.
func (m *matcher) matchRowless(rec *entry) error {
	line := m.tally.ledger.byHour[rec.hour]
	switch {
	case m.inv.kafkaOnly[lostRecord{m.inv.records.position(rec.at), rec.id}]:
		if !rec.is(inWindow) {
			return nil
		}
	case m.tally.ledger.covers(rec):
		line.found.add(rec.id)
		return m.orderByVersion(rec)
	case line != nil && line.provable(): // it may have a row that was not read
	case !rec.is(inWindow) || rec.is(replayed): // a replayed event had a row
		return nil
	case line != nil && line.overlaps || m.sharedTopics:
		return nil
	case !m.inv.records.complete(): // its row may be older than the window, and so may its first record
		m.suspects.sought.add(rec.id, rec.topic)
	}
	return m.suspects.records.add(*rec)
}

// orderByVersion queues the record of a deleted row for the order check.
func (m *matcher) orderByVersion(rec *entry) error {
	if !rec.is(ordered) || !rec.is(keyed) {
		m.tally.Orderless++
		return nil
	}
	return m.suspects.byKey.add(entry{
		id: rec.id, key: keyInAggregateType(rec), order: rec.order, at: rec.at, gap: rec.gap,
		flags: inWindow | rec.flags&(inKeyPartition|replayed),
	})
}

// suspect adds a row to the batch, if it is in the window.
func (m *matcher) suspect(kind Kind, row *entry, record place) {
	if row.is(inWindow) {
		m.batch = append(m.batch, suspectRow{kind: kind, row: row.at, record: record, replaced: row.is(replaced)})
	}
}

// topicSharing finds the tables that share a topic with another table.
type topicSharing struct {
	firstTable []int  // by topic; -1 until the topic has an event
	shares     []bool // by table
}

func (s *topicSharing) add(topic uint16, table int) {
	for len(s.firstTable) <= int(topic) {
		s.firstTable = append(s.firstTable, -1)
	}
	if first := s.firstTable[topic]; first < 0 {
		s.firstTable[topic] = table
	} else if first != table {
		s.shares[first] = true
		s.shares[table] = true
	}
}
