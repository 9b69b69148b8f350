package verify

import (
	"fmt"
	"hash/maphash"
	"unsafe"

	"github.com/walpost/walpost/internal/kafka/codec"
)

// entry is the fixed-size summary of a row or a record. A run sorts millions of them, so some fields have two uses.
type entry struct {
	id     uint64 // retention.Hash of the event id, as in the ledger
	key    uint64 // hashKey of the key
	value  uint64 // hashValue of the id and the value
	order  int64  // a row's sequence number, or a record's aggregate version
	at     place
	hour   uint32 // a record's line in the ledger, or 0 if its id holds no time
	schema uint32 // hashSchemaID of the value
	// origin separates entries that would otherwise be confused. It is a row's write time (0 if the id is a UUID), the
	// hash of a record's aggregate type, or a replacement's source. In suspects.byKey, it is the row's table plus 1.
	origin uint32
	gap    uint32 // which of summarizer.backfills published a record, counted from 1; for a replayed record, its Unix time
	topic  uint16 // its number in inventory.topics
	flags  uint16
}

// The flags of an entry.
const (
	inWindow         uint16 = 1 << iota
	ordered                 // the field order is valid
	pinned                  // the row chooses its partition
	rejected                // the row cannot be converted to a record
	replacement             // not a row, but what an operator published from quarantine in its place
	replaced                // the row has taken the topic, key and value of its replacement
	edited                  // that replacement differs from the row
	keyed                   // the record must be in order with the others of its key
	inKeyPartition          // the record is in the partition to which its key hashes
	replayed                // the record has the header of a replay
	unloggedReplay          // the database does not know that replay
	duplicate               // another entry already accounts for the record's event
	absent                  // not a record, but an event that a compacted topic lacks: see absentEntry
	tombstoneExpired        // the absent event is a tombstone that Kafka may have removed

	// The two highest bits hold how a surplus record differs from its row.
	otherValue   uint16 = 1 << 14
	otherKey     uint16 = 2 << 14
	otherTopic   uint16 = 3 << 14
	mismatchBits uint16 = 3 << 14

	_ = otherValue - tombstoneExpired<<1 // does not compile if the flags reach those bits
)

// is reports whether the entry has any of the flags.
func (e *entry) is(flags uint16) bool { return e.flags&flags != 0 }

func (e *entry) setIf(flag uint16, condition bool) {
	if condition {
		e.flags |= flag
	}
}

// mismatch returns how a surplus record differs from its row, or "" if it does not or a replay has repaired it.
func (e *entry) mismatch() Kind {
	return [...]Kind{"", Changed, WrongKey, WrongTopic}[e.flags&mismatchBits/otherValue]
}

func (e *entry) sameContent(other entry) bool { return e.key == other.key && e.value == other.value }

func (e *entry) sameRecord(other entry) bool { return e.topic == other.topic && e.sameContent(other) }

// place locates a row by its heap and ctid, or a record by its partition and offset.
type place uint64

const offsetBits = 48

func newPlace(container int, offset int64) place { return place(container)<<offsetBits | place(offset) }

// rowPlace returns the place of a row whose ctid has the form "(block,item)".
func rowPlace(heap int, ctid []byte) place {
	var block, item int64
	for _, c := range ctid {
		switch {
		case c == ',':
			block, item = item, 0
		case c >= '0' && c <= '9':
			item = 10*item + int64(c-'0')
		}
	}
	return newPlace(heap, block<<16|item)
}

// container returns the number of the heap or the partition.
func (p place) container() int { return int(p >> offsetBits) }
func (p place) offset() int64  { return int64(p & (1<<offsetBits - 1)) }
func (p place) ctid() string   { return fmt.Sprintf("(%d,%d)", p.offset()>>16, uint16(p)) }

// seed differs in each process, so no producer can choose bytes that collide with a row's.
var seed = maphash.MakeSeed()

// hashMultiplier spreads a number over 64 bits before it is added to a hash.
const hashMultiplier = 0x9e3779b97f4a7c15

// hashBytes returns a hash that is valid only in this process. It distinguishes nil from empty.
func hashBytes(b []byte) uint64 {
	if b == nil {
		return 1
	}
	return maphash.Comparable(seed, unsafe.String(unsafe.SliceData(b), len(b))) // maphash.Bytes takes only 128 bytes at a time
}

// hashKey hashes an event's key.
func (o *Options) hashKey(key []byte) uint64 {
	key, _ = o.ignoredIDs.Key.Cut(key)
	return hashBytes(key)
}

// hashValue hashes an event's value. It includes the id, because the ledger's hash has no secret and can be forged.
func (o *Options) hashValue(id, value []byte) uint64 {
	value, _ = o.ignoredIDs.Value.Cut(value)
	return hashBytes(value) + hashBytes(id)*hashMultiplier
}

// hashSchemaID hashes the schema id that hashValue leaves out. It returns 0 if there is none.
func (o *Options) hashSchemaID(value []byte, headers []codec.Header) uint32 {
	place := o.ignoredIDs.Value
	body, hasID := place.Cut(value)
	if hasID {
		return uint32(hashBytes(value[:len(value)-len(body)]))
	}
	for _, h := range headers {
		if place.Header != "" && h.Name == place.Header {
			return uint32(hashBytes(h.Value))
		}
	}
	return 0
}

// inTopic makes a hash specific to a topic.
func inTopic(hash uint64, topic uint16) uint64 { return hash + uint64(topic)*hashMultiplier }
