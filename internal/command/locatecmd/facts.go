package locatecmd

import (
	"slices"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/outbox"
)

// facts are everything that the verdict depends on.
type facts struct {
	Options
	events   []*event
	searched []string
	failures []failure

	hasPosition   bool            // it is known how far the relay has published; otherwise every row counts as pending
	publish       *problem.Remedy // publishes the pending events
	backfill      *problem.Remedy // closes an open gap; nil without one
	hasRepairs    bool            // the consumer's tables have retry_events
	consumerKnown bool            // they have a trace of the consumer
}

// failure is the reason why a place could not be read.
type failure struct {
	place string
	err   error
}

// The places whose failure makes a state unknown.
const (
	relayState     = "the relay's state"
	kafkaTopics    = "Kafka"
	consumerTables = "the consumer's tables"
)

func (f *facts) failed(place string) bool {
	return slices.ContainsFunc(f.failures, func(one failure) bool { return one.place == place })
}

// event is what the places have of one event.
type event struct {
	outbox.Message // its record, or else the record that it should have

	id            string // as its row has it
	hasTypeHeader bool
	written       time.Time // zero if unknown

	table     string          // empty without a row
	republish *problem.Remedy // nil without a row
	pending   bool            // the relay has not confirmed the row
	filtered  bool            // the configuration drops the row
	invalid   bool            // the row yields no record, so its version is unknown
	entry     *entry          // nil if the quarantine has none
	inKafka   bool
	doubt     string // why the lack of a record proves nothing
	receipt   receipt
	blocker   *failingEvent // the event itself or an earlier one; nil if none is known
}

// lacksRecord reports whether Kafka may have a record of the event that has not been found.
func (e *event) lacksRecord() bool { return !e.inKafka && !e.filtered && !e.withheld() }

// mayPrecede reports whether the event may be older than t. Without a row, its record may be a later replay.
func (e *event) mayPrecede(t time.Time) bool {
	return e.written.Before(t) || e.table == "" && !e.OccurredAt.IsZero() && e.OccurredAt.Before(t)
}

// withheld reports whether the event is quarantined or discarded.
func (e *event) withheld() bool { return e.entry != nil && e.entry.state != checkpoint.StatePublished }

// entry is an event's row in the quarantine.
type entry struct {
	number int64
	state  checkpoint.State
	reason string
	hint   *problem.Remedy
}

// receipt is what a consumer's tables have of an event.
type receipt struct {
	Processed    bool
	Parked       string // the reason, while the event is unresolved
	Error        string
	NeverRetried bool
	Resolution   string
	Position     int64      // the aggregate's version, or 0
	Floor        *time.Time // older ids may have been swept
}
