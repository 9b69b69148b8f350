package event

import (
	"bytes"
	"net/url"
	"slices"
	"strings"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/config/template"
)

// The headers of a CloudEvent in the binary mode of its Kafka binding.
const (
	ceSpecVersion = iota
	ceID
	ceSource
	ceType
	ceSubject
	ceTime
	ceContentType
)

var ceHeaders = [...]string{"ce_specversion", "ce_id", "ce_source", "ce_type", "ce_subject", "ce_time", "content-type"}

var (
	specVersion = []byte("1.0")
	mediaJSON   = []byte("application/json")
	mediaXML    = []byte("application/xml")
	mediaText   = []byte("text/plain; charset=utf-8")
	mediaBytes  = []byte("application/octet-stream")
)

// cloudEvents derives those headers for the rows of one relation.
type cloudEvents struct {
	source, table []byte
	subject, time int // columns, or -1
	payloadType   uint32
}

func (p *Plan) compileCloudEvents() *cloudEvents {
	t := p.table
	ce := &cloudEvents{
		source: []byte("/" + url.PathEscape(t.Schema) + "/" + url.PathEscape(t.Table)), table: []byte(t.Table),
		subject: p.aggregateID, time: p.eventTimeColumn(), payloadType: p.types[p.payload],
	}
	if t.Name == messageTable {
		ce.source, ce.payloadType = []byte("/"+MessagePrefix), oidBytea // a message can carry any bytes
	}
	return ce
}

// eventTimeColumn finds the column with the time at which an event occurred, or returns -1.
func (p *Plan) eventTimeColumn() int {
	if p.timestamp >= 0 {
		return p.timestamp
	}
	for _, h := range p.headers {
		if h.name == "occurred_at" && isTimestamp(p.types[h.column]) {
			return h.column
		}
	}
	for _, usual := range []string{"occurredat", "occurredon", "timestamp", "createdat", "createdon", "insertedat"} {
		for i, c := range p.rel.Columns {
			if isTimestamp(p.types[i]) && strings.EqualFold(strings.ReplaceAll(c.Name, "_", ""), usual) {
				return i
			}
		}
	}
	return -1
}

// HasEventTime reports whether a column or the configuration provides ce_time.
func (p *Plan) HasEventTime() bool { return p.eventTimeColumn() >= 0 || p.taken(ceHeaders[ceTime]) }

// ConfiguresSource reports whether a column or the configuration provides ce_source.
func (p *Plan) ConfiguresSource() bool { return p.taken(ceHeaders[ceSource]) }

// HasDefaultSource reports whether a CloudEvent's source is the one derived from the table's name.
func (p *Plan) HasDefaultSource(ev *Event) bool {
	return bytes.Equal(ev.header(ceHeaders[ceSource]), p.derived.cloudEvents.source)
}

// isInvalidAttribute reports whether a header has the prefix of an attribute, but not a valid attribute name.
func isInvalidAttribute(header string) bool {
	name, found := strings.CutPrefix(header, "ce_")
	return found && (name == "" || name == "data" || strings.ContainsFunc(name, func(r rune) bool { return (r < 'a' || r > 'z') && (r < '0' || r > '9') }))
}

// addHeaders puts the attributes after the event's other headers. A header that the event already has replaces
// the derived attribute, in the syntax that the specification requires.
func (ce *cloudEvents) addHeaders(c *decoder.Change, ev *Event, buf []byte) []byte {
	values := [len(ceHeaders)][]byte{specVersion, ev.ID, ce.source, ev.Type, textOf(c, ce.subject), textOf(c, ce.time)}
	ev.InvalidAttribute = ""
	for i := len(ev.Headers) - 1; i >= 0; i-- {
		h := &ev.Headers[i]
		if h.Name == "" || h.Name[0] != 'c' && h.Name[0] != 'C' {
			continue
		}
		attribute := slices.Index(ceHeaders[:], h.Name)
		if attribute < 0 {
			if isInvalidAttribute(h.Name) {
				ev.InvalidAttribute = h.Name
			}
			if len(values[ceContentType]) == 0 && (h.Name == "content_type" || h.Name == "contentType" || h.Name == "Content-Type") {
				values[ceContentType] = h.Value
			}
			continue
		}
		if from := len(buf); len(h.Value) > 0 && attribute == ceSource {
			buf = appendURI(buf, h.Value)
			values[attribute] = buf[from:]
		} else if len(h.Value) > 0 {
			values[attribute] = h.Value
		}
		ev.Headers = slices.Delete(ev.Headers, i, i+1)
	}
	if len(values[ceType]) == 0 { // it is required
		if values[ceType] = ev.AggregateType; ev.AggregateType == nil {
			values[ceType] = ce.table
		}
	}
	if len(values[ceContentType]) == 0 && ev.Payload != nil {
		values[ceContentType] = ce.mediaType(ev.Payload)
	}
	from := len(buf)
	buf = appendTime(buf, values[ceTime], formatRFC3339)
	values[ceTime] = buf[from:]
	for i := range values {
		ev.addHeader(ceHeaders[i], values[i])
	}
	return buf
}

// mediaType goes by the column's type. Text and bytes count as JSON if they begin and end like an object or an array.
func (ce *cloudEvents) mediaType(payload []byte) []byte {
	otherwise := mediaBytes
	switch ce.payloadType {
	case oidJSON, oidJSONB:
		return mediaJSON
	case oidXML:
		return mediaXML
	case oidBytea: // not trimmed: Protobuf often begins with a line feed
	default:
		payload, otherwise = bytes.TrimLeft(payload, space), mediaText
	}
	payload = bytes.TrimRight(payload, space)
	if last := len(payload) - 1; last > 0 && (payload[0] == '{' && payload[last] == '}' || payload[0] == '[' && payload[last] == ']') {
		return mediaJSON
	}
	return otherwise
}

// appendURI percent-encodes the bytes that a URI cannot contain.
func appendURI(buf, text []byte) []byte {
	const digits = "0123456789ABCDEF"
	for i, c := range text {
		escape := c == '%' && i+2 < len(text) && isHex(text[i+1]) && isHex(text[i+2])
		if template.TopicByte(c) || escape || strings.IndexByte("/:~?#@!$&'()*+,;=", c) >= 0 {
			buf = append(buf, c)
		} else {
			buf = append(buf, '%', digits[c>>4], digits[c&15])
		}
	}
	return buf
}

func isHex(c byte) bool { return '0' <= c && c <= '9' || 'a' <= c && c <= 'f' || 'A' <= c && c <= 'F' }
