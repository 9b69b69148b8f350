package comparecmd

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/sink"
)

// expected is an event with what walpost would do about it.
type expected struct {
	id        string
	commit    uint64
	committed time.Time

	topic       string
	partition   int32
	record      codec.Record // has the value only if it is shown or can vary
	value       digest
	apicurio    *codec.SchemaIDs // nil unless a converter is Apicurio's
	dated       bool             // a column supplies the timestamp
	payloads    bool
	variation   variation
	fingerprint uint64 // of the value, for a hand-written relay
	number      int    // in the stream, for a hand-written relay

	withheld   *Difference     // set if walpost would not publish the event; it counts if Debezium does
	row        *decoder.Change // kept to propose settings, or to build a rejected row again when its schema is registered
	unselected bool            // the file does not select its table

	sought bool // a round has ended without a verdict
	pair   *pair
}

// pair is the other relay's record of an event.
type pair struct {
	Place
	differences []*Difference

	// The other fields are for a hand-written relay.
	evidence evidence
	found    time.Time // by PostgreSQL's clock
	contents []uint64
	misfits  []codec.Partitioner
}

// digest stands for a value, so that large payloads do not fill the window.
type digest struct {
	sum  [sha256.Size]byte
	size int
	null bool
}

func digestOf(value []byte) digest { return digest{sha256.Sum256(value), len(value), value == nil} }

func (d digest) String() string {
	if d.null {
		return "null"
	}
	return fmt.Sprintf("%d bytes", d.size)
}

func (e *expected) setRecord(r *sink.Record, payloads bool) {
	borrowed := codec.Record{Key: r.Key, Headers: r.Headers, Time: r.Time}
	if payloads || e.variation != (variation{}) || e.apicurio != nil {
		borrowed.Value = r.Value
	}
	e.record = borrowed.Clone()
	e.value = digestOf(r.Value)
	e.record.Time = r.Time.Truncate(time.Millisecond)
	e.partition = r.Partition
	e.dated = r.Dated
	e.payloads = payloads
}

func (e *expected) isEqual() bool { return e.pair != nil && areNotes(e.pair.differences) }

// isRejected reports whether the relay would quarantine the event.
func (e *expected) isRejected() bool { return e.withheld != nil && e.withheld.Kind == "rejected" }

func (e *expected) isPairedInTopic() bool { return e.pair != nil && e.pair.Topic == e.topic }

// memory estimates the event's bytes, including its index entries and differences.
func (e *expected) memory() int {
	n := 1500 + len(e.id) + e.record.Memory()
	if e.row != nil {
		for _, v := range slices.Concat(e.row.New, e.row.Old) {
			n += len(v.Data)
		}
	}
	return n
}
