package outbox

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"
)

// Header of a record.
type Header struct {
	Key   string `json:"k"`
	Value []byte `json:"v"` // nil is a null header
}

// Record is what any Kafka client gives, without the headers.
type Record struct {
	Topic      string
	Partition  int32
	Offset     int64
	Key, Value []byte
	Time       time.Time
}

// Message is a delivered event, whatever client read it.
type Message struct {
	ID            uuid.UUID
	AggregateType string
	AggregateID   string
	Version       int64 // 0: none
	Type          string
	SchemaVersion int
	OccurredAt    time.Time // zero: not told
	TenantID      string
	Traceparent   string
	Tracestate    string
	Headers       []Header // all of the record's, in order
	Record
}

// The names under which a header may come: walpost's own first, then those that
// Debezium's event router is usually configured to give. A writer must not forge a column with one of
// them: see ownHeaders, rules, and synonyms in the relay's package event.
var headerNames = map[string][]string{
	"id":                {"id"},
	"aggregate_type":    {"aggregate_type", "aggregateType", "aggregatetype"},
	"aggregate_version": {"aggregate_version", "aggregateVersion", "aggregateversion"},
	"event_type":        {"event_type", "eventType", "eventtype", "type", "ce_type", "event-type"},
	"schema_version":    {"schema_version", "schemaVersion", "schemaversion"},
	"occurred_at":       {"occurred_at", "occurredAt", "occurredat"},
	"tenant_id":         {"tenant_id", "tenantId", "tenant"},
	"traceparent":       {"traceparent"},
	"tracestate":        {"tracestate"},
}

// Parse reads the headers that walpost or Debezium's event router give: as text,
// or as the JSON that Kafka Connect's and Debezium Server's converters make of
// it, with or without a schema. Of several headers of one name the first counts.
// The aggregate's id is the key; its type, if no header has it, is what follows
// outbox.event. in the topic's name, or the topic. Value and headers are kept as
// they are. A record without a usable id is ErrNotAnEvent. Nothing else is refused, because
// one application's event could then stop the events of others: a version that is no number
// from 1 on is none, and an aggregate's id that is longer than 2048 bytes, or no text, is
// replaced by its hash. headers may be nil.
func Parse(rec Record, headers iter.Seq2[string, []byte]) (Message, error) {
	return ParseWith(rec, headers, ParseOptions{})
}

// ParseOptions change how ParseWith reads a record.
type ParseOptions struct {
	// AnyID accepts event ids that are not UUIDs, such as those of a bigint column. Message.ID is then
	// a UUID of version 8, derived from the aggregate's type, the aggregate's id and the event's id, as
	// with any_id in SQL. A UUID stays itself. An event that reuses an id of its aggregate is a duplicate.
	AnyID bool
}

// ParseWith is Parse with options.
func ParseWith(rec Record, headers iter.Seq2[string, []byte], o ParseOptions) (Message, error) {
	m := Message{Record: rec, SchemaVersion: 1}
	first := map[string]string{}
	if headers != nil {
		for k, v := range headers {
			m.Headers = append(m.Headers, Header{strings.ReplaceAll(k, "\x00", "\ufffd"), v})
			if _, there := first[k]; !there && v != nil {
				first[k] = plain(v)
			}
		}
	}
	get := func(field string) string {
		for _, n := range headerNames[field] {
			if v, there := first[n]; there {
				return v
			}
		}
		return ""
	}
	number := func(field string, bits int) int64 {
		n, err := strconv.ParseInt(get(field), 10, bits)
		if err != nil {
			return 0
		}
		return max(n, 0)
	}
	m.SchemaVersion = max(int(number("schema_version", 32)), 1)
	m.AggregateID = keyOf(plain(rec.Key), rec.Key, 2048)
	if m.AggregateID != "" {
		m.Version = number("aggregate_version", 64)
	}
	m.AggregateType = get("aggregate_type")
	if m.AggregateType == "" {
		m.AggregateType = rec.Topic
		if _, after, found := strings.Cut(rec.Topic, "outbox.event."); found && after != "" {
			m.AggregateType = after
		}
	}
	m.AggregateType = keyOf(m.AggregateType, []byte(m.AggregateType), 255)
	m.Type, m.TenantID = clean(get("event_type")), clean(get("tenant_id"))
	m.Traceparent, m.Tracestate = clean(get("traceparent")), clean(get("tracestate"))
	m.OccurredAt = parseTime(get("occurred_at"))
	var err error
	m.ID, err = o.eventID(&m, get("id"))
	return m, err
}

// eventID reads the id header of a message whose aggregate is set.
func (o ParseOptions) eventID(m *Message, header string) (uuid.UUID, error) {
	id, err := uuid.Parse(header)
	switch {
	case err == nil && id == uuid.Nil:
		return uuid.Max, nil // in a Message, Nil is none
	case err == nil:
		return id, nil
	case o.AnyID && header != "":
		return hashedID(m.AggregateType, m.AggregateID, header), nil
	}
	text := fmt.Sprintf("record at %s/%d offset %d: invalid id header %.60q", m.Topic, m.Partition, m.Offset, header)
	hint := "consume topics written by walpost or Debezium's event router"
	if header != "" {
		hint = "to accept ids that are not UUIDs, set AnyID in ParseOptions or outboxkafka.Options"
	}
	hint += "; skip other records in the caller, or set Options.NotAnEvent in package outboxkafka"
	return uuid.Nil, &Error{Text: text, HintText: hint, Kind: ErrNotAnEvent}
}

// keyOf is the text, or a hash of what it was made of. With a consumer's name, both parts of
// an aggregate's name fit into a row of an index, which has 2704 bytes. Function walpost_key
// does the same.
func keyOf(text string, from []byte, longest int) string {
	if unfit(text, longest) == "" {
		return text
	}
	return fmt.Sprintf("sha256:%x", sha256.Sum256(from))
}

// plain takes a text out of the JSON that a converter made of it. What is not
// such JSON is the text itself.
func plain(v []byte) string {
	if len(v) < 2 || v[0] != '"' && v[0] != '{' {
		return string(v)
	}
	inner := json.RawMessage(v)
	if v[0] == '{' {
		var envelope map[string]json.RawMessage
		if json.Unmarshal(v, &envelope) != nil || len(envelope) != 2 || envelope["schema"] == nil || envelope["payload"] == nil {
			return string(v)
		}
		inner = envelope["payload"]
		if bytes.Equal(inner, []byte("null")) {
			return ""
		}
	}
	var text string
	if json.Unmarshal(inner, &text) == nil {
		return text
	}
	return string(inner)
}

// parseTime reads a time as PostgreSQL prints it, RFC 3339, or the microseconds
// that Debezium makes of a timestamp. A time that it does not know is none: it
// is not worth an event.
func parseTime(text string) time.Time {
	for _, layout := range []string{time.RFC3339Nano, "2006-01-02 15:04:05.999999999Z07", "2006-01-02 15:04:05.999999999Z07:00", "2006-01-02 15:04:05.999999999Z07:00:00"} {
		if t, err := time.Parse(layout, text); err == nil {
			return t.UTC()
		}
	}
	if n, err := strconv.ParseInt(text, 10, 64); err == nil && n > 1e15 && n < 1e17 {
		return time.UnixMicro(n).UTC()
	}
	return time.Time{}
}

// known returns the time that is compared with the floor, or nil if the event's age is unknown. The event's
// own time is the same on every delivery. Without one, the time of its row or else of its record stands in for it.
// A replay's record has a new time, which says nothing.
func (m *Message) known() *time.Time {
	if t, ok := idTime(m.ID); ok {
		return &t
	}
	if !m.OccurredAt.IsZero() {
		return &m.OccurredAt
	}
	if t := m.rowTime(); !t.IsZero() {
		return &t
	}
	if slices.ContainsFunc(m.Headers, func(h Header) bool { return h.Key == "walpost-replay" }) {
		return nil
	}
	return instant(m.Time)
}

// rowTime returns the time that a backfill has added to an old row's record, or zero. Function walpost_dated does the same.
func (m *Message) rowTime() time.Time {
	for _, h := range m.Headers {
		if h.Key == "walpost-row-time" && h.Value != nil {
			return parseTime(plain(h.Value))
		}
	}
	return time.Time{}
}

func (m *Message) check() error {
	fault := func(text string) error {
		return &Error{Text: fmt.Sprintf("message at %s/%d offset %d: %s", m.Topic, m.Partition, m.Offset, text), HintText: "create messages with Parse, or set ID, AggregateType and AggregateID", Kind: ErrNotAnEvent}
	}
	switch {
	case m.ID == uuid.Nil:
		return fault("it has no event id")
	case m.Version < 0:
		return fault(fmt.Sprintf("version %d is negative", m.Version))
	case m.Version > 0 && (m.AggregateType == "" || m.AggregateID == ""):
		return fault("it has a version, but no aggregate")
	}
	for _, text := range []string{m.AggregateType, m.AggregateID, m.Type, m.TenantID, m.Traceparent, m.Tracestate} {
		if why := unfit(text, 1<<30); why != "" {
			return fault(fmt.Sprintf("%.60q: %s", text, why))
		}
	}
	return nil
}

func (m *Message) String() string {
	return fmt.Sprintf("event %s (%.60q %.60q version %d)", m.ID, m.AggregateType, m.AggregateID, m.Version)
}
