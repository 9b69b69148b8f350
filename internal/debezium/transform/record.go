package transform

import (
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// Datum is a value with its schema.
type Datum struct {
	Schema *kafkaconnect.Schema // nil: none
	Value  kafkaconnect.Value
}

// isStruct says that Connect holds a Struct. Text is what a payload that could not be
// expanded leaves behind.
func (d *Datum) isStruct() bool {
	return d.Schema != nil && d.Schema.Type == kafkaconnect.Struct && d.Value.Valid && !d.Value.Text
}

// Header of a record. One whose bytes are made needs no converter any more.
type Header struct {
	Name string
	Datum
	Made  bool
	Bytes []byte // nil: null
}

// NoPartition leaves the partition to the producer.
const NoPartition = -1

// Record is Connect's SourceRecord, as far as transforms see it.
type Record struct {
	Topic     string
	Partition int32 // NoPartition: the producer chooses
	Millis    int64 // of the timestamp
	Key       Datum
	Value     Datum
	Headers   []Header
	// Shared are headers that a transform added to the record as it came: a tombstone
	// after it, which has the same list in Debezium, gets them too.
	Shared []Header
	copied bool // a transform has made another record of it
}

// Error is a configuration that Connect does not take, or that walpost does not
// have.
type Error struct {
	Option string // of the transform; "": its class
	Err    error  // what is wrong, with its remedy
}

func (e *Error) Error() string { return e.Err.Error() }

// Unwrap returns what is wrong.
func (e *Error) Unwrap() error { return e.Err }

// Failure is a record at which Connect would fail the task.
type Failure struct {
	Alias string // of the transform
	Text  string
}

func (e *Failure) Error() string { return "transform " + e.Alias + ": " + e.Text }

// Hint says in one line what to do.
func (e *Failure) Hint() string {
	return "Debezium's task also fails here; give transforms." + e.Alias + " a predicate that excludes such records, or correct the row"
}
