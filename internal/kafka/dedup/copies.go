package dedup

import "encoding/binary"

// newestCopy says where an event was written last, and under which key.
type newestCopy struct {
	digest  Digest
	written stamp // the lowest of all its copies
	run     runID
	key     keyHash
}

// copyTable has the copies in buckets, by the first bytes of their digests. The buckets grow and shrink in small steps.
// A map by digest would take twice the memory at DefaultMaxEvents, and would not shrink.
type copyTable map[uint16][]newestCopy

// spareCopies is the room that a bucket has after it was resized.
const spareCopies = 4

func bucketOf(d Digest) uint16 { return binary.LittleEndian.Uint16(d[:]) }

func resized(bucket []newestCopy) []newestCopy {
	return append(make([]newestCopy, 0, len(bucket)+spareCopies), bucket...)
}

// find returns an event's copy, or nil. It is valid until the table changes.
func (t copyTable) find(d Digest) *newestCopy {
	bucket := t[bucketOf(d)]
	for i := range bucket {
		if bucket[i].digest == d {
			return &bucket[i]
		}
	}
	return nil
}

// insert adds the copy of an event that the table lacks.
func (t copyTable) insert(c newestCopy) {
	bucket := t[bucketOf(c.digest)]
	if len(bucket) == cap(bucket) {
		bucket = resized(bucket)
	}
	t[bucketOf(c.digest)] = append(bucket, c)
}

// remove removes the copy of an event that the table has.
func (t copyTable) remove(d Digest) {
	bucket := t[bucketOf(d)]
	*t.find(d) = bucket[len(bucket)-1]
	if bucket = bucket[:len(bucket)-1]; cap(bucket)-len(bucket) > 2*spareCopies {
		bucket = resized(bucket)
	}
	t[bucketOf(d)] = bucket
}
