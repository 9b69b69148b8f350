package replaycmd

import (
	"slices"

	"github.com/google/uuid"

	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/sink"
)

const typeHeader = "aggregate_type"

// keepAggregateType adds the aggregate's type as a header to a record whose consumers derive it from the topic.
func keepAggregateType(rec *sink.Record) {
	original := aggregateType(rec.Topic, rec.Headers)
	if original == aggregateType("", rec.Headers) {
		return
	}
	// The first header of a name counts, even an empty one.
	at := slices.IndexFunc(rec.Headers, func(h sink.Header) bool { return h.Name == typeHeader })
	if at < 0 {
		at = len(rec.Headers)
	}
	rec.Headers = slices.Insert(rec.Headers, at, sink.Header{Name: typeHeader, Value: []byte(original)})
}

// aggregateType returns the type that a consumer reads from a record with this topic and these headers.
func aggregateType(topic string, headers []sink.Header) string {
	// Parse refuses only a bad id, so a valid one goes first.
	headers = append([]sink.Header{{Name: "id", Value: []byte(uuid.Max.String())}}, headers...)
	m, _ := outbox.Parse(outbox.Record{Topic: topic}, codec.HeaderPairs(headers))
	return m.AggregateType
}
