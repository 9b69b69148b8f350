package verify

import (
	"context"
	"math"
)

// rowBatchSize is how many suspect rows are examined together.
const rowBatchSize = 1000

// suspects are what one pass leaves to the later stages. Suspect rows are not kept: join hands them over in batches.
type suspects struct {
	records *sorter     // duplicates and records without a row, by place
	byKey   *sorter     // events whose order is still to be checked, and those that a compacted topic lacks
	sought  eventFilter // events that may be in an unread period of their topics
}

// suspectRow is a row whose record is missing or differs.
type suspectRow struct {
	kind        Kind // the suspected finding; empty if the record matches what an operator edited
	row, record place
	replaced    bool // it was compared as its replacement from quarantine
	lastOfKey   bool // its compacted topic is known to have no newer event of its key
}

func (s *suspects) close() {
	s.records.close()
	s.byKey.close()
}

// join merges rows and records by event id. It counts in t what matches, calls examine for each batch of suspect rows,
// and returns the other suspects.
func join(ctx context.Context, opt *Options, inv *inventory, t *tally, examine func([]suspectRow, *suspects) error) (_ *suspects, err error) {
	rowReader, err := inv.rows.entries.reader()
	if err != nil {
		return nil, err
	}
	recordReader, err := inv.records.entries.reader()
	if err != nil {
		return nil, err
	}
	s := &suspects{records: newSorter(opt.TempDir, byPlace), byKey: newSorter(opt.TempDir, byKey)}
	defer s.records.closeOnError(&err)
	defer s.byKey.closeOnError(&err)
	m := &matcher{inv: inv, sharedTopics: opt.Shared, tally: t, suspects: s, sharing: topicSharing{shares: make([]bool, len(opt.Tables))}}
	m.schemas = schemaRuleOf(opt.Translator)
	var rows, records []entry
	for n := int64(0); rowReader.peek() != nil || recordReader.peek() != nil; n++ {
		id := min(nextID(rowReader), nextID(recordReader))
		if rows, err = rowReader.group(id, rows[:0]); err != nil {
			return nil, err
		}
		if records, err = recordReader.group(id, records[:0]); err != nil {
			return nil, err
		}
		if err := m.match(rows, records); err != nil {
			return nil, err
		}
		if len(m.batch) >= rowBatchSize {
			if err := examine(m.batch, s); err != nil {
				return nil, err
			}
			m.batch = m.batch[:0]
		}
		if n%100_000 == 0 {
			opt.Show("events compared", n, max(inv.rows.entries.count, inv.records.entries.count))
			if ctx.Err() != nil {
				return nil, context.Cause(ctx)
			}
		}
	}
	for i, shares := range m.sharing.shares {
		if shares {
			t.Apart = append(t.Apart, opt.Tables[i].String())
		}
	}
	return s, examine(m.batch, s)
}

func nextID(r *reader) uint64 {
	if e := r.peek(); e != nil {
		return e.id
	}
	return math.MaxUint64
}

// eventFilter is a Bloom filter of events in their topics. It takes 8 MB for any number of them.
type eventFilter struct {
	bits   []uint64
	topics map[uint16]bool
}

const filterHashBits = 26

func (f *eventFilter) empty() bool { return f.bits == nil }

func (f *eventFilter) add(id uint64, topic uint16) {
	if f.empty() {
		*f = eventFilter{bits: make([]uint64, 1<<filterHashBits/64), topics: make(map[uint16]bool)}
	}
	bit := inTopic(id, topic) >> (64 - filterHashBits)
	f.bits[bit/64] |= 1 << (bit % 64)
	f.topics[topic] = true
}

func (f *eventFilter) mayHave(e *entry) bool {
	bit := inTopic(e.id, e.topic) >> (64 - filterHashBits)
	return !f.empty() && f.bits[bit/64]&(1<<(bit%64)) != 0
}
