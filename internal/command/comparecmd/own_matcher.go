package comparecmd

import (
	"bytes"
	"hash/maphash"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
)

// evidence is why a hand-written relay's record is taken for an event's. A higher one replaces a lower one.
type evidence int

const (
	unrelated evidence = iota
	byOrder
	inOtherTopic // with the same key and value
	byValue
	byID
	byKeyAndValue
	byIDInOtherTopic // with the same value
	byIDAndValue
	byEquality
)

// maxChanceIDs is how many records of a topic may have their event's id in a header by chance, as "version: 1" does.
const maxChanceIDs = 3

// maxContents limits ownMatcher.contents. Beyond it, no record is paired by order.
const maxContents = 1 << 20

// ownMatcher pairs the window's events with the records of a hand-written relay. Such a relay confirms no position,
// and publishes older and retried rows between the new ones. An uncertain pair therefore waits for the comparison's end.
type ownMatcher struct {
	*window
	cfg          *config.Config
	backlog      map[string]bool           // the keys that had waiting rows when the slot was created; nil if they are unknown
	afterBacklog map[dedup.Partition]int64 // the topics' ends after backlog was read

	byID     map[string][]*expected
	byKey    map[string][]*expected
	byValue  map[uint64][]*expected
	owners   map[Place]*expected // nil for the record of a settled event
	contents map[uint64]bool     // the key and value of every event read, compared or not, with and without its topic

	best         map[string]evidence // of each topic's pairs
	paired       map[string]bool     // the topics with a settled pair
	lastKey      map[string][]byte   // of a new record, for each topic that has one
	withIDs      map[string]int      // the number of each topic's pairs whose record has the event's id
	partitioners []codec.Partitioner // those that explain every settled record
	order        recordOrder
	read         int // the number of events that the stream has delivered

	// A record can arrive before its event is read, so records are offered again until the stream has passed them.
	lastCommit time.Time // of the stream
	readUntil  time.Time // the same, or the time of the last round after which the stream was idle
	scanned    map[dedup.Partition]int64
	marked     map[dedup.Partition]int64 // scanned, as of markedAt
	markedAt   time.Time
}

func newOwnMatcher(w *window, cfg *config.Config) *ownMatcher {
	return &ownMatcher{
		window: w, cfg: cfg, owners: map[Place]*expected{}, contents: map[uint64]bool{}, best: map[string]evidence{}, lastKey: map[string][]byte{},
		paired: map[string]bool{}, withIDs: map[string]int{}, partitioners: slices.Clone(codec.Partitioners), scanned: map[dedup.Partition]int64{},
		order: recordOrder{},
	}
}

// ownRecord is a record with its fingerprints.
type ownRecord struct {
	*dedup.Record
	values   []uint64 // of the value, and then of what it may wrap
	contents []uint64 // of the key with each of them
	ids      []string // the headers' values
}

func contentOf(key []byte, value uint64) uint64 { return maphash.Bytes(seed, key)*31 + value }

// contentIn hashes the event's key and value with a topic.
func (e *expected) contentIn(topic string) uint64 {
	return contentOf([]byte(topic), 31*contentOf(e.record.Key, e.fingerprint))
}

// remember notes an event of the stream, so that its record is not taken for another event's.
func (m *ownMatcher) remember(e *expected) {
	m.read++
	e.number = m.read
	m.lastCommit, m.readUntil = e.committed, e.committed
	if len(m.contents) < maxContents {
		m.contents[contentOf(e.record.Key, e.fingerprint)] = true
		m.contents[e.contentIn(e.topic)] = true
	}
}

// wasRead reports whether the stream has delivered an event with one of a record's contents.
func (m *ownMatcher) wasRead(contents []uint64) bool {
	return slices.ContainsFunc(contents, func(content uint64) bool { return m.contents[content] })
}

func (m *ownMatcher) hasBacklog(key []byte) bool { return m.backlog == nil || m.backlog[string(key)] }

// index prepares a pass over the topics.
func (m *ownMatcher) index() {
	m.byID, m.byKey, m.byValue = map[string][]*expected{}, map[string][]*expected{}, map[uint64][]*expected{}
	for _, e := range m.events {
		m.byID[e.id] = append(m.byID[e.id], e)
		m.byKey[string(e.record.Key)] = append(m.byKey[string(e.record.Key)], e)
		m.byValue[e.fingerprint] = append(m.byValue[e.fingerprint], e)
	}
}

// offer gives a record to the first event with the best evidence, unless either has a better pair.
func (m *ownMatcher) offer(_ string, record *dedup.Record) {
	at := Place{Topic: record.Topic, Partition: record.Partition, Offset: record.Offset}
	m.scanned[record.At()] = max(m.scanned[record.At()], at.Offset+1)
	owner, taken := m.owners[at]
	if taken && owner == nil || at.Offset < m.offsets[record.At()] {
		return
	}
	m.lastKey[record.Topic] = bytes.Clone(record.Key)
	r := &ownRecord{Record: record, values: fingerprints(record.Value)}
	var candidates []*expected
	for _, h := range r.Headers {
		id := strings.Trim(string(h.Value), `"`)
		r.ids = append(r.ids, id)
		candidates = append(candidates, m.byID[id]...)
	}
	for _, value := range r.values {
		r.contents = append(r.contents, contentOf(r.Key, value))
		candidates = append(candidates, m.byValue[value]...)
	}
	candidates = append(candidates, m.byKey[string(r.Key)]...)
	winner, best := owner, owner.evidence()
	for i := 0; i < len(candidates) && best < byEquality; i++ {
		e := candidates[i]
		if found := m.weigh(e, r); found > max(best, e.evidence()) {
			winner, best = e, found
		}
	}
	if winner == owner {
		return
	}
	m.unpair(owner)
	m.unpair(winner)
	m.owners[at] = winner
	winner.pair = &pair{
		Place: at, differences: ownDifferences(winner, r, best), evidence: best, found: m.now,
		contents: r.contents, misfits: misfitsOf(record),
	}
	proposeFixes(m.cfg, winner, r)
	if best >= byID && slices.Contains(r.ids, winner.id) {
		m.withIDs[r.Topic]++
	}
}

func (m *ownMatcher) unpair(e *expected) {
	if e != nil && e.pair != nil {
		delete(m.owners, e.pair.Place)
		e.pair = nil
	}
}

func (e *expected) evidence() evidence {
	if e == nil || e.pair == nil {
		return unrelated
	}
	return e.pair.evidence
}

// weigh returns the evidence that a record belongs to an event.
func (m *ownMatcher) weigh(e *expected, r *ownRecord) evidence {
	id, key, value := slices.Contains(r.ids, e.id), bytes.Equal(r.Key, e.record.Key), slices.Contains(r.values, e.fingerprint)
	unique := id && len(e.id) >= uniqueIDLength // a short id can equal a version or a count of attempts
	switch {
	case e.evidence() == byEquality:
	case r.Topic != e.topic:
		if value && (unique || id && key) {
			return byIDInOtherTopic
		}
		if value && key && r.Time.After(e.committed.Add(-grace)) {
			return inOtherTopic
		}
	case key && value && areNotes(ownDifferences(e, r, byEquality)):
		return byEquality
	case id && value:
		return byIDAndValue
	case key && value:
		return byKeyAndValue
	case m.wasRead(r.contents): // it is another event's record
	case unique, id && key:
		return byID
	case value:
		return byValue
	case key && !m.hasBacklog(r.Key) && r.Offset >= m.afterBacklog[r.At()]:
		return byOrder
	}
	return unrelated
}

// isCredible reports whether an event has a pair that nothing contradicts.
func (m *ownMatcher) isCredible(e *expected) bool {
	switch found := e.evidence(); {
	case found == unrelated:
		return false
	case found >= byIDInOtherTopic:
		return true
	case m.withIDs[e.topic] > maxChanceIDs && found != byID: // the event's own record would have its id
		return false
	case found == inOtherTopic: // otherwise that topic has an event with the same key and value
		return !m.contents[e.contentIn(e.pair.Topic)]
	case found == byKeyAndValue:
		return true
	case m.wasRead(e.pair.contents) || m.readUntil.Before(e.pair.found):
		return false
	case found == byValue: // otherwise the application repeats its payloads
		return m.best[e.topic] < byKeyAndValue
	default:
		return found == byID || len(m.contents) < maxContents
	}
}

// isCertain reports whether no better record can be expected for an event.
func (m *ownMatcher) isCertain(e *expected) bool {
	found := e.evidence()
	strong := found == byID && len(e.id) >= uniqueIDLength || found == byKeyAndValue && !m.hasBacklog(e.record.Key)
	return found >= byIDAndValue || strong && m.isCredible(e) && m.now.Sub(e.pair.found) > grace
}

// settle removes the events that have a verdict, and skips the records that the stream has passed.
func (m *ownMatcher) settle() {
	m.countIf(m.isCertain)
	for _, e := range m.events {
		e.sought = true
	}
	if m.lastCommit.After(m.markedAt.Add(grace)) {
		for p, offset := range m.marked {
			m.offsets[p] = max(m.offsets[p], offset)
		}
		m.marked, m.markedAt = maps.Clone(m.scanned), m.now
		maps.DeleteFunc(m.owners, func(at Place, _ *expected) bool {
			return at.Offset < m.offsets[dedup.Partition{Topic: at.Topic, Number: at.Partition}]
		})
	}
}

// countIf counts the pairs of the events that meet a condition, and removes those events from the window.
func (m *ownMatcher) countIf(settled func(*expected) bool) {
	events := m.events
	for _, e := range events {
		m.best[e.topic] = max(m.best[e.topic], e.evidence())
	}
	m.events, m.bytes = nil, 0
	for _, e := range events {
		if !settled(e) {
			m.add(e)
			continue
		}
		m.owners[e.pair.Place] = nil
		m.paired[e.topic] = true
		m.partitioners = slices.DeleteFunc(m.partitioners, func(p codec.Partitioner) bool { return slices.Contains(e.pair.misfits, p) })
		m.count(e, e.pair.Place, slices.Concat(e.pair.differences, m.order.add(e))...)
	}
}

// absence returns the difference for an event in whose topic nothing was paired.
func (m *ownMatcher) absence(e *expected) *Difference {
	key, hasRecords := m.lastKey[e.topic]
	if !hasRecords {
		return newDifference("absent", "this topic has no new record", "a record")
	}
	d := newDifference("absent", "new records, but none could be paired with an event; one has the key "+excerpt(key, nil),
		"a record with the key "+excerpt(e.record.Key, nil))
	d.unpaired = true
	return d
}

// finish returns the result.
func (m *ownMatcher) finish() *Result {
	m.countIf(m.isCredible)
	for _, e := range m.events {
		mayStillArrive := len(m.paired) > 0 && !m.isOverdue(e)
		if e.sought && !m.paired[e.topic] && !mayStillArrive {
			m.count(e, nowhere(e), m.absence(e))
		} else {
			m.result.Pending++
		}
	}
	for _, d := range m.result.Differences {
		d.Setting = ownSetting(d, m.partitioners)
	}
	return &m.result
}
