package tracing

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/walpost/walpost/sink"
)

// parent is a W3C trace context.
type parent struct {
	trace [16]byte
	span  [8]byte
	flags [1]byte
}

// header returns a header's value, without the quotes that Kafka Connect's JSON converter adds.
func header(r *sink.Record, name string) []byte {
	for _, h := range r.Headers {
		if strings.EqualFold(h.Name, name) {
			return bytes.Trim(h.Value, `" `)
		}
	}
	return nil
}

// parseTraceparent parses "version-trace-span-flags". Versions after 00 may append fields.
func parseTraceparent(text []byte) (p parent, ok bool) {
	var version [1]byte
	for _, field := range [...][]byte{version[:], p.trace[:], p.span[:], p.flags[:]} {
		var digits []byte
		if digits, text, _ = bytes.Cut(text, []byte("-")); len(digits) != 2*len(field) {
			return p, false
		}
		if _, err := hex.Decode(field, digits); err != nil {
			return p, false
		}
	}
	return p, version[0] != 0xff && (version[0] > 0 || len(text) == 0) && p.trace != [16]byte{} && p.span != [8]byte{}
}

func (s *settings) samples(p parent) bool {
	if s.parentBased {
		return p.flags[0]&1 != 0
	}
	return binary.BigEndian.Uint64(p.trace[8:])>>1 < uint64(s.ratio*(1<<63))
}

// Field numbers of the messages in opentelemetry.proto.trace.v1, and of those that they contain.
const (
	requestResourceSpans                       = 1
	resourceSpansResource, resourceSpansScopes = 1, 2
	resourceAttributes                         = 1
	scopeSpansScope, scopeSpansSpans           = 1, 2
	scopeName                                  = 1
	attributeKey, attributeValue               = 1, 2
	valueString, valueInt                      = 1, 3

	spanTrace, spanID, spanState, spanParent, spanName = 1, 2, 3, 4, 5
	spanKind, spanStart, spanEnd, spanAttributes       = 6, 7, 8, 9
)

const kindProducer = 4

// maxHeaderBytes is the size above which an id or a tracestate is left out, which bounds the queue's memory.
const maxHeaderBytes = 512

// message is an encoded protobuf message. The methods in this file append a field.
type message []byte

func (m message) bytes(field protowire.Number, value []byte) message {
	return protowire.AppendBytes(protowire.AppendTag(m, field, protowire.BytesType), value)
}

// text replaces invalid UTF-8, for which a collector may reject the whole request.
func (m message) text(field protowire.Number, value string) message {
	return protowire.AppendString(protowire.AppendTag(m, field, protowire.BytesType), strings.ToValidUTF8(value, "\uFFFD"))
}

func (m message) number(field protowire.Number, value int64) message {
	return protowire.AppendVarint(protowire.AppendTag(m, field, protowire.VarintType), uint64(value))
}

func (m message) time(field protowire.Number, value time.Time) message {
	return protowire.AppendFixed64(protowire.AppendTag(m, field, protowire.Fixed64Type), uint64(value.UnixNano()))
}

func (m message) attribute(field protowire.Number, key string, value message) message {
	return m.bytes(field, make(message, 0, 128).text(attributeKey, key).bytes(attributeValue, value))
}

func (m message) textAttribute(field protowire.Number, key, value string) message {
	return m.attribute(field, key, make(message, 0, 96).text(valueString, value))
}

// span is what is kept of an event until the export.
type span struct {
	parent
	topic, eventID, state string
	partition             int32
	offset                int64
	start, end            time.Time
}

func boundedText(value []byte) string {
	if len(value) > maxHeaderBytes {
		return ""
	}
	return string(value)
}

func (s *span) appendTo(m message) message {
	var id [8]byte
	binary.BigEndian.PutUint64(id[:], max(rand.Uint64(), 1))
	m = m.bytes(spanTrace, s.trace[:]).bytes(spanID, id[:]).text(spanState, s.state).bytes(spanParent, s.span[:]).
		text(spanName, "send "+s.topic).number(spanKind, kindProducer).time(spanStart, s.start).time(spanEnd, s.end).
		textAttribute(spanAttributes, "messaging.system", "kafka").
		textAttribute(spanAttributes, "messaging.operation.type", "send").
		textAttribute(spanAttributes, "messaging.operation.name", "send").
		textAttribute(spanAttributes, "messaging.destination.name", s.topic).
		textAttribute(spanAttributes, "messaging.destination.partition.id", strconv.Itoa(int(s.partition))).
		attribute(spanAttributes, "messaging.kafka.offset", make(message, 0, 16).number(valueInt, s.offset))
	if s.eventID != "" {
		m = m.textAttribute(spanAttributes, "messaging.message.id", s.eventID)
	}
	return m
}

// encodeRequest returns an ExportTraceServiceRequest.
func encodeRequest(attributes map[string]string, spans []span) []byte {
	var resource, one message
	for key, value := range attributes {
		resource = resource.textAttribute(resourceAttributes, key, value)
	}
	scope := make(message, 0, 400*len(spans)).bytes(scopeSpansScope, message{}.text(scopeName, "github.com/walpost/walpost"))
	for i := range spans {
		one = spans[i].appendTo(one[:0])
		scope = scope.bytes(scopeSpansSpans, one)
	}
	return message{}.bytes(requestResourceSpans, message{}.bytes(resourceSpansResource, resource).bytes(resourceSpansScopes, scope))
}
