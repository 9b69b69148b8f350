package verify

import (
	"context"
	"sync"
	"time"

	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/relay/retention"
)

// A compacted topic keeps the last event of each key. So compaction explains an absent event only if the topic has a
// newer one of that key. checkOrder looks for one among the table's events, and examineCompacted in the whole topic.

// absentBatchSize bounds the memory for absent events. Each batch costs one scan of its topics.
const absentBatchSize = 100_000

// absentEvent is an event that a compacted topic lacks, although it has no newer event from the same table.
type absentEvent struct {
	suspect    suspectRow
	key        topicKey
	survivorID uint64 // the table's newest event of the key that the topic has, which is older
	millis     int64  // the timestamp that its record would have
	label      string // its Settled.What, if a newer record is found
}

type topicKey struct {
	topic uint16
	key   uint64
}

// absentEntry encodes an absent event for suspects.byKey. newAbsentEvent decodes it.
func absentEntry(opt *Options, row *rowEvidence, topic uint16, now time.Time) entry {
	key := opt.hashKey([]byte(row.key))
	e := entry{
		id: key, key: keyInTable(key, topic, row.age.table), value: uint64(row.row), order: row.age.order,
		at: place(max(row.timestamp.UnixMilli(), 0)), topic: topic, flags: absent,
	}
	e.setIf(tombstoneExpired, row.tombstone && now.Sub(row.timestamp) > row.topicInfo.Tombstones)
	e.setIf(otherTopic, row.kind == WrongTopic)
	e.setIf(replaced, row.replaced)
	return e
}

func newAbsentEvent(e *entry, survivorID uint64) absentEvent {
	suspect := suspectRow{kind: Missing, row: place(e.value), replaced: e.is(replaced), lastOfKey: true}
	return absentEvent{suspect: suspect, key: topicKey{e.topic, e.id}, survivorID: survivorID, millis: int64(e.at), label: compactionLabel(e)}
}

func compactionLabel(e *entry) string {
	if e.mismatch() == WrongTopic {
		return "outdated"
	}
	return "compacted"
}

// survivor is the newest event of the current key that the topic has, or has removed as an expired tombstone.
type survivor struct {
	key, id uint64
	order   int64
	exists  bool
}

func (s *survivor) observe(e *entry) {
	if e.key != s.key {
		*s = survivor{key: e.key}
	}
	if !e.is(absent) && (!s.exists || e.order > s.order) {
		*s = survivor{key: e.key, id: e.id, order: e.order, exists: true}
	}
}

// explains reports whether compaction accounts for an absent event. An expired tombstone becomes the survivor.
func (s *survivor) explains(e *entry) bool {
	if s.exists && e.order < s.order {
		return true
	}
	if e.is(tombstoneExpired) {
		s.exists = true
		s.order = e.order
	}
	return e.is(tombstoneExpired)
}

// lastRecord is the newest record of a key, or zero if the key has none.
type lastRecord struct {
	id     uint64
	millis int64
}

func (l lastRecord) supersedes(a absentEvent) bool {
	return l.millis > 0 && l.id != a.survivorID && l.millis >= a.millis
}

// readLastRecords scans the topics for the newest record of each event's key.
func readLastRecords(ctx context.Context, opt *Options, topics *numbering[string], events []absentEvent) (map[topicKey]lastRecord, error) {
	last := make(map[topicKey]lastRecord)
	names := make(map[string]bool)
	scan := dedup.ScanOptions{Topics: func(name string) bool { return names[name] }}
	for _, a := range events {
		last[a.key] = lastRecord{}
		names[topics.values[a.key.topic]] = true
		if since := time.UnixMilli(a.millis); opt.Timed && (scan.From.IsZero() || since.Before(scan.From)) {
			scan.From = since
		}
	}
	var mu sync.Mutex
	_, err := opt.Kafka.Scan(ctx, scan, func(batch []dedup.Record) error {
		mu.Lock()
		defer mu.Unlock()
		for i := range batch {
			rec := &batch[i]
			if codec.HeaderValue(rec.Headers, dedup.ReplayHeader) != nil {
				continue // it may be an old event
			}
			key := topicKey{topics.number(rec.Topic), opt.hashKey(rec.Key)}
			if l, wanted := last[key]; wanted && rec.Time.UnixMilli() >= l.millis {
				last[key] = lastRecord{retention.Hash(eventID(opt.Translator, rec.Headers)), rec.Time.UnixMilli()}
			}
		}
		return nil
	})
	return last, err
}
