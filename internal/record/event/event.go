package event

import (
	"time"

	"github.com/walpost/walpost/internal/kafka/codec"
)

// Event is the application's message as one outbox row holds it. The byte
// slices point into the decoded change and live as long as it does; nil means
// SQL NULL.
type Event struct {
	Table         string // the configured name of the outbox table, for people
	Schema        string // that the row was written in
	Source        uint32 // index of that table in the Mapper
	ID            []byte // as PostgreSQL prints it
	BinaryID      []byte // the bytes of a bytea id; nil for other types
	AggregateType []byte // nil if no column is mapped
	AggregateID   []byte // nil if the event has no key
	Type          []byte
	Payload       []byte
	Partition     []byte         // text of the partition column, when one is mapped
	Time          time.Time      // record timestamp
	Dated         bool           // Time is that of the timestamp column
	Headers       []codec.Header // of the columns that are not NULL, in the configured order, without the id
	// InvalidAttribute is the name of a ce_ header that CloudEvents does not allow, or empty. The header is sent anyway.
	InvalidAttribute string
}
