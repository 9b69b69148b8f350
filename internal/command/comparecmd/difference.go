package comparecmd

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/record/event"
)

// Difference is one way in which walpost's records differ from the other relay's.
type Difference struct {
	Kind    string  `json:"kind"`
	Header  string  `json:"header,omitempty"` // the name, for the kind "header"
	Count   int64   `json:"count"`
	Setting string  `json:"setting"` // empty if none is known
	Example Example `json:"example"`
	// Explanation is set in a note, which does not fail the comparison.
	Explanation string `json:"explanation,omitempty"`

	fixes    []string // the settings that would remove it from every event so far, the most likely one first
	unpaired bool     // the events are absent from a topic that has new records
}

// Example shows both sides of one event.
type Example struct {
	EventID string `json:"event_id"`
	Place
	Debezium string `json:"debezium"` // or the hand-written relay
	Walpost  string `json:"walpost"`
}

// Place is the location of Debezium's record. An absent record has walpost's topic, and -1 for both numbers.
type Place struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
}

// settings names what governs each kind of difference.
var settings = map[string]string{
	"topic":        "route.by.field, route.topic.replacement",
	"partition":    "table.fields.additional.placement, the producer's partitioner",
	"key":          "table.field.event.key, key.converter",
	"value":        "value.converter, value.converter.schemas.enable, table.expand.json.payload",
	"header":       "table.fields.additional.placement, header.converter",
	"header_order": "table.fields.additional.placement, transforms",
	"timestamp":    "table.field.event.timestamp",
	"absent":       "transforms, table.include.list, table.field.event.id, route.topic.replacement",
	"dropped":      "transforms, table.include.list",
	"blocked":      "errors.tolerance, and the transform or converter that rejects the row",
	"unselected":   "table.include.list",
}

// explanations has the kinds that are notes.
var explanations = map[string]string{
	"member_order":   "Debezium orders the members of objects in an array differently in each run",
	"nested_members": "Debezium drops some nested members of an array's elements by chance, and walpost keeps them",
	"envelope_name":  "Debezium names an envelope's schema after the first event since its start, and so does walpost",
	"unselected":     "another connector may publish this table; if this connector does, add the table to the file",
	"added_header":   "only walpost sends this header",
	"json_spelling":  "the values are the same JSON, with other spacing, spelling or member order",
	"commit_order":   "the old relay has published a key's transactions in another order, as after a retry; walpost publishes them in commit order",
}

// areNotes reports whether none of the differences fails the comparison.
func areNotes(found []*Difference) bool {
	return !slices.ContainsFunc(found, func(d *Difference) bool { return d.Explanation == "" })
}

const contextPrefix = "__debezium.context."

func newDifference(kind, theirs, ours string) *Difference {
	return &Difference{Kind: kind, Setting: settings[kind], Explanation: explanations[kind], Example: Example{Debezium: theirs, Walpost: ours}}
}

// differences compares the event's record with Debezium's, whose value has the given digest.
func (e *expected) differences(r *dedup.Record, value digest) []*Difference {
	var found []*Difference
	add := func(kind, theirs, ours string) { found = append(found, newDifference(kind, theirs, ours)) }
	ours := &e.record
	if r.Topic != e.topic {
		add("topic", r.Topic, e.topic)
	}
	if e.partition >= 0 && r.Partition != e.partition {
		add("partition", fmt.Sprint(r.Partition), fmt.Sprint(e.partition))
	}
	if e.partition < 0 && r.Key != nil && !r.Home {
		add("partition", fmt.Sprint(r.Partition), "another partition, chosen by the key")
	}
	if !sameBytes(r.Key, ours.Key) {
		add("key", excerpt(r.Key, ours.Key), excerpt(ours.Key, r.Key))
	}
	for _, kind := range e.valueDifferences(r, value) {
		if e.payloads {
			add(kind, excerpt(r.Value, ours.Value), excerpt(ours.Value, r.Value))
		} else {
			add(kind, value.String(), e.value.String())
		}
	}
	if e.dated && !r.Time.Equal(ours.Time) {
		add("timestamp", r.Time.UTC().Format(time.RFC3339Nano), ours.Time.UTC().Format(time.RFC3339Nano))
	}
	if !e.dated && r.Time.Before(e.committed.Add(-time.Hour)) { // only a column explains that
		add("timestamp", r.Time.UTC().Format(time.RFC3339Nano), "the time of publishing")
	}
	found = append(found, headerDifferences(r.Headers, ours.Headers)...)
	e.blameSchemaID(&r.Record, found)
	return found
}

// ownDifferences compares an event's record with a hand-written relay's, whose bytes walpost need not reproduce.
func ownDifferences(e *expected, r *ownRecord, paired evidence) (found []*Difference) {
	for _, d := range e.differences(r.Record, digestOf(r.Value)) {
		note := ""
		switch {
		case d.Kind == "header_order", d.Kind == "header" && paired <= inOtherTopic: // the record may be a similar event's
			continue
		case d.Kind == "header" && !slices.ContainsFunc(r.Headers, func(h codec.Header) bool { return h.Name == d.Header }):
			note = "added_header"
		case d.Kind == "value" && r.values[0] == e.fingerprint:
			note = "json_spelling"
		}
		if note != "" {
			d.Kind, d.Setting, d.Explanation = note, "", explanations[note]
		}
		found = append(found, d)
	}
	return found
}

// valueDifferences returns the kinds of difference between the event's value and the record's.
func (e *expected) valueDifferences(r *dedup.Record, value digest) []string {
	if value == e.value {
		return nil
	}
	if kinds := e.variation.explain(r.Value, e.record.Value); kinds != nil {
		return kinds
	}
	return []string{"value"}
}

// headerDifferences returns one difference for each name whose values differ, or else one for the headers' order.
func headerDifferences(theirs, ours []codec.Header) (found []*Difference) {
	theirs = slices.DeleteFunc(slices.Clone(theirs), codec.IsRowTime)
	if slices.EqualFunc(theirs, ours, sameHeader) {
		return nil
	}
	var names []string
	for _, h := range slices.Concat(theirs, ours) {
		names = append(names, h.Name)
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		isOther := func(h codec.Header) bool { return h.Name != name }
		left := slices.DeleteFunc(slices.Clone(theirs), isOther)
		right := slices.DeleteFunc(slices.Clone(ours), isOther)
		if slices.EqualFunc(left, right, sameHeader) {
			continue
		}
		d := newDifference("header", headerValues(left), headerValues(right))
		d.Header = name
		if isTraceHeader(name) {
			d.Setting = "records.trace_column"
		} else if strings.HasPrefix(name, contextPrefix) {
			d.Setting = "--debezium-version, --debezium-context-headers, extended.headers.enabled, topic.prefix, header.converter"
		}
		found = append(found, d)
	}
	if found == nil {
		found = append(found, newDifference("header_order", strings.Join(names[:len(theirs)], ", "), strings.Join(names[len(theirs):], ", ")))
	}
	return found
}

func isTraceHeader(name string) bool { return name == event.TraceParent || name == event.TraceState }

// sameHeader ignores the values that also differ between two runs of Debezium.
func sameHeader(a, b codec.Header) bool {
	return a.Name == b.Name && (sameBytes(a.Value, b.Value) || a.Name == contextPrefix+"runId" || isTraceHeader(a.Name))
}

// sameBytes distinguishes null from empty.
func sameBytes(a, b []byte) bool { return (a == nil) == (b == nil) && bytes.Equal(a, b) }

func headerValues(headers []codec.Header) string {
	var values []string
	for _, h := range headers {
		values = append(values, excerpt(h.Value, nil))
	}
	return cmp.Or(strings.Join(values, ", "), "no such header")
}

// excerpt quotes the part of data around its first difference from other.
func excerpt(data, other []byte) string {
	const before, length = 40, 160
	if data == nil {
		return "null"
	}
	common := 0
	for common < min(len(data), len(other)) && data[common] == other[common] {
		common++
	}
	from := max(common-before, 0)
	to := min(from+length, len(data))
	if to-from == len(data) {
		return fmt.Sprintf("%q", data)
	}
	return fmt.Sprintf("%q (from byte %d of %d)", data[from:to], from, len(data))
}
