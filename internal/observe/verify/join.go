package verify

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/slot"
)

// examineAtOnce is how many rows are looked at again together.
const examineAtOnce = 1000

// compare joins what was read. What is missing then may be elsewhere in the topics: its transaction or
// the relay may have taken longer than the margin, or a clock was wrong. So they are read after the
// window, and then before it, and all is compared again.
func (r *comparison) compare(ctx context.Context) error {
	if r.Timed && !r.From.IsZero() {
		r.beyond = append(r.beyond, dedup.ScanOptions{To: r.recordsFrom()})
	}
	for {
		if err := r.join(ctx); err != nil {
			return err
		}
		if len(r.beyond) == 0 || !r.lacks() {
			break
		}
		if err := r.readBeyond(ctx, r.beyond[0]); err != nil {
			return err
		}
		r.beyond, r.sought = r.beyond[1:], wantedEvents{}
		r.begin()
	}
	for i, apart := range r.apart {
		if apart {
			r.report.Apart = append(r.report.Apart, r.Tables[i].Table.String())
		}
	}
	r.rows.close()
	r.records.close()
	return r.aggregates.finish()
}

func (r *comparison) lacks() bool {
	return r.sought.any() || slices.ContainsFunc(r.ledger, (*balance).short)
}

// short says that records of deleted rows may be elsewhere.
func (b *balance) short() bool { return b.part && b.whole && !b.even() }

// wantedEvents are events that are looked for beyond the window. It takes 8 MB for any number of them,
// and has some others, too: each bit stands for many.
type wantedEvents struct {
	bits   []uint64
	topics map[uint16]bool
}

func (s *wantedEvents) any() bool { return s.bits != nil }

func (s *wantedEvents) place(id uint64, topic uint16) (word, bit uint64) {
	at := (id + uint64(topic)*0x9e3779b97f4a7c15) >> 38
	return at >> 6, 1 << (at & 63)
}

func (s *wantedEvents) add(id uint64, topic uint16) {
	if s.bits == nil {
		s.bits, s.topics = make([]uint64, 1<<20), make(map[uint16]bool)
	}
	word, bit := s.place(id, topic)
	s.bits[word] |= bit
	s.topics[topic] = true
}

func (s *wantedEvents) has(e *entry) bool {
	word, bit := s.place(e.id, e.topic)
	return s.bits != nil && s.bits[word]&bit != 0
}

// join compares the two sides, one event after the other.
func (r *comparison) join(ctx context.Context) error {
	rows, err := r.rows.reader()
	if err != nil {
		return err
	}
	records, err := r.records.reader()
	if err != nil {
		return err
	}
	var committed, there []entry
	for n := int64(0); ; n++ {
		row, rec := rows.peek(), records.peek()
		if row == nil && rec == nil {
			break
		}
		var id uint64
		if row != nil && (rec == nil || row.id <= rec.id) {
			id = row.id
		} else {
			id = rec.id
		}
		if committed, err = rows.group(id, committed[:0]); err != nil {
			return err
		}
		if there, err = records.group(id, there[:0]); err != nil {
			return err
		}
		if err := r.event(committed, there); err != nil {
			return err
		}
		if len(r.doubts) >= examineAtOnce {
			if err := r.examineRows(ctx); err != nil {
				return err
			}
		}
		if n%100_000 == 0 {
			r.Show("events compared", n, max(r.rows.count, r.records.count))
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
		}
	}
	return r.examineRows(ctx)
}

// event compares the rows and the records with one id. Ids of different tables may be equal, so
// the topic decides what belongs together.
func (r *comparison) event(rows, records []entry) error {
	if r.forms {
		rows = r.changed(rows)
	}
	all := len(rows)
	rows = r.uncopied(rows)
	if len(rows) == 1 && len(records) == 1 && rows[0].topic == records[0].topic && rows[0].flags&odd|records[0].flags&claimed == 0 {
		r.count(&rows[0])
		return r.compared(&rows[0], &records[0]) // as nearly always
	}
	r.newPlace(rows, records)
	taken, rowInside := make([]bool, len(records)), slices.ContainsFunc(rows, func(e entry) bool { return e.flags&inside != 0 })
	if err := r.takeClaimed(records, taken, rowInside); err != nil {
		return err
	}
	take := func(fits func(*entry) bool) *entry {
		for i := range records {
			if !taken[i] && fits(&records[i]) {
				taken[i] = true
				return &records[i]
			}
		}
		return nil
	}
	original := func(e *entry) bool { return e.flags&replay == 0 }
	var alone, mended []*entry
	for i := range rows {
		row := &rows[i]
		r.count(row)
		there := func(e *entry) bool { return e.topic == row.topic && row.flags&odd == 0 }
		right := func(e *entry) bool { return there(e) && e.key == row.key && e.value == row.value }
		var rec *entry
		for _, fits := range []func(*entry) bool{
			func(e *entry) bool { return right(e) && original(e) }, right, // one that was published again mends a wrong one
			func(e *entry) bool { return there(e) && original(e) }, there,
		} {
			if rec = take(fits); rec != nil {
				break
			}
		}
		if rec == nil {
			alone = append(alone, row)
			continue
		}
		if !original(rec) {
			mended = append(mended, row)
		}
		if row.flags&inside != 0 && r.sharesID(row, rows) {
			r.report.add(Finding{Kind: SharedID, at: rec.at, Partition: -1, Offset: -1}, r.Limit)
		}
		if err := r.compared(row, rec); err != nil {
			return err
		}
		if right(rec) {
			for _, i := range r.compareCopies(row, rows, records) {
				if original(rec) && original(&records[i]) && len(rows) == 1 {
					taken[i] = true // it is counted as mended, and is no repeat of the right one
				}
			}
		}
	}
	for _, row := range alone {
		if rec := take(func(e *entry) bool { return original(e) && row.flags&odd == 0 }); rec != nil {
			r.doubt(WrongTopic, row, rec)
		} else {
			r.doubt(Missing, row, &entry{})
		}
	}
	wasWrong := func(e *entry) bool { return original(e) && e.wrong() == "" }
	for _, row := range mended { // what was wrong is still there
		if take(func(e *entry) bool { return wasWrong(e) && e.topic == row.topic }) == nil {
			take(wasWrong)
		}
	}
	return r.left(records, taken, all-len(rows), rowInside)
}

// sharesID says that one of the rows with its id is another event, of the same table or for the same topic.
// A row that makes the same record may be a copy.
func (r *comparison) sharesID(row *entry, rows []entry) bool {
	return slices.ContainsFunc(rows, func(e entry) bool {
		if (e.flags|row.flags)&odd != 0 {
			return false
		}
		if e.topic != row.topic {
			return r.heaps[e.at>>heapShift].table == r.heaps[row.at>>heapShift].table
		}
		return e.key != row.key || e.value != row.value
	})
}

// uncopied leaves rows out that are copies: an outbox table got a successor, and an operator has copied its
// rows there. They are the same events.
func (r *comparison) uncopied(rows []entry) []entry {
	for i := 1; i < len(rows); i++ {
		row := &rows[i]
		if slices.ContainsFunc(rows[:i], func(e entry) bool {
			a, b := r.heaps[e.at>>heapShift], r.heaps[row.at>>heapShift]
			return a.table != b.table && a.source == b.source && e.topic == row.topic && e.key == row.key && e.value == row.value && e.slice == row.slice && (e.flags|row.flags)&odd == 0
		}) {
			rows = slices.Delete(rows, i, i+1)
			i--
		}
	}
	return rows
}

// newPlace is for rows of which there are copies in Kafka. They may have been put back, see balance: then
// they have another place in the order of the table than their events have in Kafka.
func (r *comparison) newPlace(rows, records []entry) {
	copies := 0
	for i := range records {
		if rec := &records[i]; rec.flags&replay == 0 && rec.gap == 0 && r.cleaned(rec) != nil {
			copies++
		}
	}
	for i := range rows {
		if copies > 1 {
			rows[i].flags &^= ordered
		}
	}
}

// standsFor says whether a record is the event's own, so that other is only a copy of it. first says
// that it was looked at before other.
func (e *entry) standsFor(other *entry, first bool) bool {
	if e.flags&claimed != 0 {
		return false
	}
	published := e.flags&replay == 0
	if other.flags&replay != 0 {
		return first || published
	}
	return first && published && e.topic == other.topic
}

// left deals with the records that no row has taken. Of copied rows the relay may have published each. With rowInside,
// the event is of the window, and a second record counts whenever it was written.
func (r *comparison) left(records []entry, taken []bool, copies int, rowInside bool) error {
	for i := range records {
		rec := &records[i]
		if taken[i] {
			continue
		}
		again := rec.flags&replay != 0
		other := -1 // index of another record that stands for the event; -1: none
		for j := range records {
			if j != i && records[j].standsFor(rec, taken[j] || j < i) {
				other = j
				break
			}
		}
		var err error
		switch {
		case other < 0 && rowInside && (rec.wrong() == Changed || rec.wrong() == WrongKey): // behind a replayed one
			err = r.extra.add(*rec)
		case other < 0:
			err = r.withoutRow(rec)
		case again:
			if rec.flags&inside != 0 {
				r.report.Replayed++
			}
		case !rowInside && rec.flags&inside == 0 && r.cleaned(rec) == nil:
		case copies > 0 && rec.wrong() == "":
			copies--
			r.report.settle("repeated", "", "their rows were copied to another table")
		default:
			another := *rec
			if another.flags |= copied; rowInside {
				another.flags |= inside
			}
			// A gap explains a record that says something new only together with a replay. This also holds where the row is deleted.
			another.gap = 0
			if repeats(records, taken, i) || slices.ContainsFunc(records, entry.replayed) {
				another.gap = cmp.Or(rec.gap, records[other].gap)
			}
			err = r.extra.add(another)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *comparison) count(row *entry) {
	if row.flags&inside != 0 {
		r.report.Events++
		r.report.Fingerprint += row.id
	}
}

// doubt notes a row that is to be looked at again, if it is in the window.
func (r *comparison) doubt(kind Kind, row, rec *entry) {
	if row.flags&inside != 0 {
		r.doubts = append(r.doubts, doubt{kind: kind, at: row.at, rec: rec.at, formed: row.flags&formed != 0})
	}
}

// compared compares a row with its record.
func (r *comparison) compared(row, rec *entry) error {
	switch {
	case row.key != rec.key:
		r.doubt(WrongKey, row, rec)
		return nil
	case row.value != rec.value:
		r.doubt(Changed, row, rec)
	case row.flags&changed != 0:
		r.doubt("", row, rec)
	}
	// Each table counts by itself.
	table := r.heaps[row.at>>heapShift].table
	if len(r.Tables) > 1 {
		r.noteTable(rec.topic, table)
	}
	if row.flags&ordered == 0 || rec.flags&keyed == 0 {
		if row.flags&inside != 0 {
			r.report.Orderless++
		}
		return nil
	}
	return r.aggregates.add(entry{
		id: row.id, key: keyIn(rec.key, rec.topic, table), order: row.order, at: rec.at, gap: rec.gap, kind: uint32(table) + 1,
		flags: row.flags&(inside|fixed) | rec.flags&(home|replay),
	})
}

// noteTable notes that a topic has an event of a table, and which tables share a topic.
func (r *comparison) noteTable(topic uint16, table int) {
	for len(r.firstTable) <= int(topic) {
		r.firstTable = append(r.firstTable, -1)
	}
	if first := r.firstTable[topic]; first < 0 {
		r.firstTable[topic] = table
	} else if first != table {
		r.apart[first], r.apart[table] = true, true
	}
}

// keyIn tells the keys of topics and tables apart.
func keyIn(key uint64, topic uint16, table int) uint64 {
	return key + uint64(topic)*0x9e3779b97f4a7c15 + uint64(table)<<32
}

// withoutRow is for a record whose row is deleted, or never was.
func (r *comparison) withoutRow(rec *entry) error {
	b, lost := r.slices[rec.slice], r.isLost(rec)
	switch {
	case lost && rec.flags&inside != 0:
		return r.extra.add(*rec) // lookUp names it
	case lost:
		return nil
	case b != nil && b.part && b.whole && (rec.slice != 0 || rec.flags&inside != 0):
		b.add(rec)
	case b != nil && b.part && b.whole: // it may have a row that was not read
		return r.extra.add(*rec)
	case rec.flags&inside == 0 || rec.flags&replay != 0: // what was published again had a row
		return nil
	case b != nil && b.part || r.Shared:
		return nil
	default:
		if len(r.beyond) > 0 { // its row may be older than the window, and so may a first record of it
			r.sought.add(rec.id, rec.topic)
		}
		return r.extra.add(*rec)
	}
	if rec.flags&ordered == 0 || rec.flags&keyed == 0 {
		r.report.Orderless++
		return nil
	}
	return r.aggregates.add(entry{
		id: rec.id, key: rec.key + uint64(rec.topic)*0x9e3779b97f4a7c15 + uint64(rec.kind)<<16 + 1, order: rec.order, at: rec.at, gap: rec.gap,
		flags: inside | rec.flags&(home|replay),
	})
}

// compareOrder looks at the events of each key, in the order in which they are in Kafka: first those
// in the partition where the key belongs, and then those of the others.
func (r *comparison) compareOrder(ctx context.Context) error {
	events, err := r.aggregates.reader()
	if err != nil {
		return err
	}
	const never = math.MaxInt64
	var newest entry // of its key in its partition
	var moved int64  // the first event of its key that is where the key belongs
	late := false    // an event of its key is
	var top lastKept
	for n := int64(0); events.peek() != nil; n++ {
		e, err := events.pop()
		if err != nil {
			return err
		}
		if top.see(&e); e.flags&removed != 0 {
			if err := r.replaced(ctx, &e, &top); err != nil {
				return err
			}
			continue
		}
		if n == 0 || e.key != newest.key {
			newest, moved, late = e, never, false
		}
		again := e.flags&replay != 0 || e.gap > 0
		if e.flags&home != 0 && !again {
			moved = min(moved, e.order)
		}
		// Where partitions were added, a key has moved, once.
		elsewhere := e.flags&(home|fixed) == 0 && e.order > moved
		behind := e.at>>heapShift == newest.at>>heapShift && e.order < newest.order
		if (elsewhere || behind) && e.kind > 0 {
			unordered, err := r.begunAgain(ctx, int(e.kind-1))
			if err != nil {
				return err
			}
			if unordered {
				if e.flags&inside != 0 {
					r.report.settle("unordered", "", "")
				}
				continue
			}
		}
		switch {
		case elsewhere:
			r.found(WrongPartition, &e)
		case !behind:
			newest = e
		case !again:
			r.found(OutOfOrder, &e)
		case e.flags&inside != 0:
			r.report.addLate(Finding{Kind: Late, at: e.at, Partition: -1, Offset: -1}, !late, r.Limit)
			late = true
		}
	}
	r.aggregates.close()
	return r.settleAlone(ctx)
}

// begunAgain says that the numbers of a table do not tell the order of its rows. It is asked only where they
// and Kafka disagree, for it reads the table.
func (r *comparison) begunAgain(ctx context.Context, table int) (again bool, err error) {
	again, known := r.again[table]
	if !known {
		if again, err = slot.BegunAgain(ctx, r.Conn, r.Tables[table]); err == nil {
			r.again[table] = again
		}
	}
	return again, err
}

// found notes a finding about a record, if it is in the window.
func (r *comparison) found(kind Kind, rec *entry) {
	if rec.flags&inside != 0 {
		r.report.add(Finding{Kind: kind, at: rec.at, Partition: -1, Offset: -1}, r.Limit)
	}
}
