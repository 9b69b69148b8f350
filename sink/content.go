package sink

import (
	"crypto/sha256"
	"encoding/binary"
	"hash"
	"hash/maphash"
	"math"
	"strings"
	"time"
)

// idHeader is the header that carries the event id.
const idHeader = "id"

// ReplayHeader marks a record as one that was published again on purpose, and names that
// run. It is never taken for one that a relay has delivered.
const ReplayHeader = "walpost-replay"

// runHeaders begin like this. In Debezium's form they say which run of the relay wrote
// a record, and differ from copy to copy.
const runHeaders = "__debezium.context."

// content stands for what a record says: topic, key, value, and the headers in
// their order, hashed to 16 bytes. Two records that differ are as likely to have the
// same one as two random UUIDs. The event id alone would not do: other databases,
// and other tables of this one, may count theirs from 1 too. The partition is left
// out: a topic that was given partitions since has moved the key, and the record is
// there all the same. So is the timestamp, which other tools set in their own way.
type content [16]byte

// Digest tells records apart by what they say.
func Digest(r *Record) [16]byte { return newHasher().submitted(r) }

// hasher makes contents without garbage. One goroutine uses it at a time.
type hasher struct {
	hash  hash.Hash
	bytes []byte // short pieces, and the sum
}

func newHasher() *hasher { return &hasher{hash: sha256.New()} }

// The pieces of a record go into the hash as a batch would have them, so that none
// runs into the next.
func (h *hasher) begin(topic string) {
	h.hash.Reset()
	h.text(topic)
}

func (h *hasher) length(n int) {
	h.bytes = binary.AppendVarint(h.bytes[:0], int64(n))
	_, _ = h.hash.Write(h.bytes) // a hash takes everything
}

func (h *hasher) text(s string) {
	h.bytes = append(binary.AppendVarint(h.bytes[:0], int64(len(s))), s...)
	_, _ = h.hash.Write(h.bytes)
}

func (h *hasher) value(v []byte) {
	if v == nil {
		h.length(-1)
		return
	}
	h.length(len(v))
	_, _ = h.hash.Write(v)
}

func (h *hasher) header(name string, value []byte) {
	if !strings.HasPrefix(name, runHeaders) {
		h.text(name)
		h.value(value)
	}
}

func (h *hasher) end() (c content) {
	h.bytes = h.hash.Sum(h.bytes[:0])
	copy(c[:], h.bytes)
	return c
}

// submitted is the content of a record that is to be sent, or is in Kafka.
func (h *hasher) submitted(r *Record) content {
	h.begin(r.Topic)
	h.value(r.Key)
	h.value(r.Value)
	for i := range r.Headers {
		h.header(r.Headers[i].Name, r.Headers[i].Value)
	}
	return h.end()
}

// age is when another tool has written a record, in milliseconds since tally.epoch; or ours.
type age uint32

const ours age = math.MaxUint32

// tally counts records by their content.
type tally struct {
	once  map[content]age // of the newest copy
	again map[content]int // copies beyond the first, which are rare
	total int
	epoch int64                // in Unix milliseconds; the range of age reaches from 45 days before the scan to 4 days after it
	taken map[content]struct{} // one copy of several is
}

func newTally() tally {
	epoch := time.Now().Add(-45 * 24 * time.Hour).UnixMilli()
	return tally{once: make(map[content]age), again: make(map[content]int), taken: make(map[content]struct{}), epoch: epoch}
}

func (t *tally) ageOf(at time.Time) age {
	return age(min(max(at.UnixMilli()-t.epoch, 0), int64(ours)-1))
}

func (t *tally) add(c content, written age) {
	t.total++
	newest, there := t.once[c]
	if there {
		t.again[c]++
	}
	t.once[c] = max(newest, written)
}

// tooOld says that what is there of a record was written before the record's row was committed:
// it is the copy of another row, which says the same. A time that the application has chosen is
// the same in a copy.
func (t *tally) tooOld(c content, r *Record, committed time.Time) bool {
	written, there := t.once[c]
	return there && written != ours && !committed.IsZero() && written < t.ageOf(committed) && written != t.ageOf(r.Time)
}

func (t *tally) has(c content) bool {
	_, there := t.once[c]
	return there
}

// take takes one copy out, and says whether there was one.
func (t *tally) take(c content) bool {
	if _, there := t.once[c]; !there {
		return false
	}
	t.total--
	if t.again[c] > 0 {
		t.taken[c] = struct{}{}
	}
	switch t.again[c] {
	case 0:
		delete(t.once, c)
	case 1:
		delete(t.again, c)
	default:
		t.again[c]--
	}
	return true
}

// left says that no copy was taken.
func (t *tally) left(c content) bool {
	_, there := t.once[c]
	_, taken := t.taken[c]
	return there && !taken
}

// replay tells apart what comes again from PostgreSQL and is in Kafka already, and
// what has to be sent. The sink's mutex guards it.
//
// Once a record of a key is sent, all later ones of that key are sent too, also
// those that are there: otherwise an old value would end up after the newest one.
// That happens where compaction or retention has removed the older record, or it
// could not be read. Otherwise it costs nothing, because a key's records are written
// in their order: none is there after one that is not.
type replay struct {
	there  tally
	hasher *hasher
	seed   maphash.Seed
	sent   map[uint64]struct{} // keys of which a record was sent, hashed; nil: too many
	limit  int                 // of sent
	// compare says that the relay will ask which records did not come again.
	compare bool
	waiting map[uint64]time.Time // commits of records that wait for their topic's partitions
	behind  func(*Record) bool   // see SendBehind; nil: none is
}

func newReplay(there tally, limit int) *replay {
	return &replay{there: there, hasher: newHasher(), seed: maphash.MakeSeed(), sent: make(map[uint64]struct{}), limit: limit, waiting: make(map[uint64]time.Time)}
}

// SendBehind says which records are sent though Kafka has them: an older one of their key is in quarantine, and Kafka
// lacks it. It must be called before the first Submit after Recover. Where the tables are read, the older one comes again
// itself.
func (k *Kafka) SendBehind(is func(*Record) bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.replay != nil && !k.recovery.Rows {
		k.replay.behind = is
	}
}

// open says whether there is anything left to be recognised.
func (r *replay) open() bool { return r != nil && r.there.total > 0 }

// isDelivered says whether a predecessor has delivered a record, and notes how far that one had come. The mutex is held.
func (k *Kafka) isDelivered(r *Record) bool {
	if !k.replay.open() || !k.replay.takeDelivered(r) {
		return false
	}
	if !k.recovery.Rows {
		k.quarantine.deliveredUpTo = max(k.quarantine.deliveredUpTo, r.Tag.Commit)
	}
	return true
}

// takeDelivered says whether a record is in its topic since before we started. Each copy
// there stands for one record, so it takes that copy out. When there is none, the record
// is sent, and it remembers the key.
func (r *replay) takeDelivered(rec *Record) bool {
	key := r.key(rec)
	_, sent := r.sent[key]
	sent = sent || r.sent == nil || r.behind != nil && r.behind(rec)
	if sent && !r.compare {
		return false
	}
	there := hasID(rec) && r.take(rec)
	switch {
	case sent:
		return false // it has come again, and is sent all the same
	case there:
		return true
	case len(r.sent) < r.limit:
		r.sent[key] = struct{}{}
		return false
	}
	// Too many keys to remember: from here on everything is sent.
	r.sent = nil
	if !r.compare {
		r.there = tally{}
	}
	return false
}

// take takes the copy of a record out, and says whether there was one.
func (r *replay) take(rec *Record) bool {
	committed := rec.Committed
	if committed.IsZero() {
		committed = r.waiting[rec.Tag.Commit]
	}
	c := r.hasher.submitted(rec)
	return !r.there.tooOld(c, rec, committed) && r.there.take(c)
}

// key hashes what the order of records is kept for. Two keys that fall together cost
// a repeat at most.
func (r *replay) key(rec *Record) uint64 {
	var h maphash.Hash
	h.SetSeed(r.seed)
	_, _ = h.WriteString(rec.Topic) // no hash fails
	var partition [5]byte           // with a zero that ends the topic
	binary.LittleEndian.PutUint32(partition[1:], uint32(rec.Partition))
	_, _ = h.Write(partition[:])
	_, _ = h.Write(rec.Key)
	return h.Sum64()
}

// hasID says whether a record is an event. Others, such as heartbeats, can be equal
// without being the same.
func hasID(r *Record) bool {
	for i := range r.Headers {
		if r.Headers[i].Name == idHeader {
			return true
		}
	}
	return false
}
