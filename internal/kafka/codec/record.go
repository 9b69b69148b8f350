package codec

import (
	"bytes"
	"slices"
	"time"
)

// Partition identifies a partition of a topic. Its field names are stored as JSON and must not change.
type Partition struct {
	Topic  string
	Number int32
}

// Producer is an idempotent producer's identity (KIP-98). Both fields are -1 for a record without one.
// Its field names are stored as JSON and must not change.
type Producer struct {
	ID    int64
	Epoch int16
}

// Header is a record header. A nil Value is Kafka's null.
type Header struct {
	Name  string
	Value []byte
}

// Marker is the outcome that a control record states for its producer's transaction.
type Marker uint8

// The markers. An ordinary record has NoMarker.
const (
	NoMarker Marker = iota
	Abort
	Commit
)

// Record is a record as a partition stores it.
type Record struct {
	Offset  int64
	Time    time.Time
	Key     []byte
	Value   []byte
	Headers []Header

	Producer      Producer
	Sequence      int32 // the producer's number for this record in the partition
	Transactional bool
	// Marker is set for the control record that ends a transaction. Its key and value are not data.
	Marker Marker
}

// The memory that a decoded record and each of its headers are charged, in addition to their bytes.
const (
	RecordOverhead = 192
	HeaderOverhead = 40
)

// Memory estimates how many bytes a clone of the record occupies.
func (r *Record) Memory() int {
	n := RecordOverhead + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		n += HeaderOverhead + len(h.Name) + len(h.Value)
	}
	return n
}

// Clone returns a copy that shares no memory with the fetch response.
func (r *Record) Clone() Record {
	c := *r
	c.Key, c.Value, c.Headers = bytes.Clone(r.Key), bytes.Clone(r.Value), slices.Clone(r.Headers)
	for i := range c.Headers {
		c.Headers[i].Value = bytes.Clone(c.Headers[i].Value)
	}
	return c
}
