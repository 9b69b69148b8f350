package dedup

import (
	"encoding/binary"
	"hash/maphash"
	"time"
)

// Candidate is a record that is about to be sent.
type Candidate struct {
	Content
	Partition int32     // as submitted; order is kept per topic, partition and key
	Time      time.Time // the record's timestamp
	Committed time.Time // when its transaction was committed; zero if unknown
	Dated     bool      // the application has chosen Time
	// RowWritten is a time before which no record can be the event's, whoever wrote it. It is zero if the id is proof enough.
	RowWritten time.Time
	// ReusedID says that other events can have the same id and content, so that no copy is known to be this one's.
	ReusedID bool
	// Exact says that every own record of the scan belongs to an event that comes again. Such a record is a copy
	// whatever its id and timestamp.
	Exact bool
	// SlotAhead limits Exact to the records that do not predate RowWritten: a relay that cannot write its checkpoint
	// confirms events, and leaves the older offsets marked as exact.
	SlotAhead bool
	// MustSend sends the record even if Kafka has it.
	MustSend bool
}

// Matcher decides which resent events are already in Kafka. It is not safe for concurrent use.
//
// Once a record of a key is sent, all later records of that key are sent too, even those that Kafka
// has. Otherwise an old value would follow the newest one. This only costs duplicates if the older
// record was compacted, expired or unreadable, because a key's records are written in order.
// A copy must also be in order; see order.go.
type Matcher struct {
	index    *Index
	hasher   *Hasher
	seed     maphash.Seed
	sent     map[uint64]struct{} // hashed keys of which a record was sent; nil once there are too many
	maxSent  int
	previous map[uint64]runID // by hashed key, where its last matched copy is; empty if one session wrote all copies
	// trackAll also takes the copies of records that are sent anyway, so that the index ends up with
	// exactly the events that did not come again.
	trackAll bool
}

// NewMatcher returns a Matcher that takes copies from index. After sending records of maxKeys
// different keys, it sends everything. Set trackAll to use Index.Unmatched afterwards.
func NewMatcher(index *Index, maxKeys int, trackAll bool) *Matcher {
	return &Matcher{
		index: index, hasher: NewHasher(), seed: maphash.MakeSeed(), trackAll: trackAll,
		sent: make(map[uint64]struct{}), maxSent: maxKeys, previous: make(map[uint64]runID),
	}
}

// Index returns the copies that are left. It is nil for a nil Matcher, and for one that has given up.
func (m *Matcher) Index() *Index {
	if m == nil {
		return nil
	}
	return m.index
}

// GaveUp reports whether the Matcher has seen too many keys, and sends everything. It is false for a nil Matcher.
func (m *Matcher) GaveUp() bool { return m != nil && m.sent == nil }

// Match reports whether Kafka has the record, so that it need not be sent. Each copy stands for one record.
func (m *Matcher) Match(c *Candidate) bool {
	key := m.orderKey(c)
	if _, olderSent := m.sent[key]; olderSent || m.sent == nil || c.MustSend {
		if m.trackAll {
			m.takeCopy(c)
		}
		return false
	}
	if taken, found := m.takeCopy(c); found && m.index.proves(taken, c) && m.index.inOrder(taken, m.previous[key]) {
		if m.index.runs.mixed {
			m.previous[key] = taken.run
		}
		return true
	}
	if len(m.sent) < m.maxSent {
		m.sent[key] = struct{}{}
		return false
	}
	m.sent = nil
	m.previous = nil
	if !m.trackAll {
		m.index = nil
	}
	return false
}

// takeCopy removes one copy of a record from the index, and returns the newest one.
func (m *Matcher) takeCopy(c *Candidate) (newestCopy, bool) {
	if !c.HasID() {
		return newestCopy{}, false
	}
	d := m.index.DigestOf(m.hasher, c.Content)
	found := m.index.newest.find(d)
	if found == nil || m.index.isAnotherRows(found, c) {
		return newestCopy{}, false
	}
	newest := *found
	return newest, m.index.Take(d)
}

// orderKey hashes what records are ordered by. A collision costs a duplicate at most.
func (m *Matcher) orderKey(c *Candidate) uint64 {
	var h maphash.Hash
	h.SetSeed(m.seed)
	_, _ = h.WriteString(c.Topic) // writing to a hash never fails
	var partition [5]byte         // the leading zero ends the topic
	binary.LittleEndian.PutUint32(partition[1:], uint32(c.Partition))
	_, _ = h.Write(partition[:])
	_, _ = h.Write(c.Key)
	return h.Sum64()
}
