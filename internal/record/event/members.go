package event

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/kafka/codec"
)

// mostMembers is more than fits into the column headers of the table that walpost init makes. Each member
// takes many times its bytes in memory.
const mostMembers = 8192

var tooManyMembers = fmt.Sprintf("has more than %d members", mostMembers)

// readMembers turns the top-level members of the json column into headers, in
// the order in which PostgreSQL prints them: a string as its text, null as a
// null header, anything else as its JSON text. A name that a column gives is refused, also
// where the column is NULL: consumers trust the id, or the tenant, and most take the last
// header of a name. So are walpost's own, which say that an event was replayed or changed.
//
// A column that the configuration names was not written for walpost. It may also be empty, and a
// member may repeat a header that has the same value.
func (p *Plan) readMembers(c *decoder.Change, ev *Event) error {
	v, err := p.value(c, ev, p.members)
	if err != nil || v == nil || bytes.Equal(v, emptyObject) {
		return err
	}
	const hint = `write a JSON object such as {"name": "value"}, without the names of other headers, or names that begin with walpost-`
	mapped := p.table.Columns.Headers != ""
	v = bytes.Trim(v, space)
	if MeansNoHeaders(v) || mapped && len(v) == 0 {
		return nil
	}
	if !json.Valid(v) || v[0] != '{' {
		return p.reject(c, ev, p.members, "not a JSON object", hint)
	}
	n, ofColumns, fault := 0, len(ev.Headers), ""
	eachMember(v, func(quoted, value []byte) {
		if n++; fault != "" {
			return
		}
		if n > mostMembers {
			fault = tooManyMembers
			return
		}
		name := p.memberName(stringText(quoted))
		switch value[0] {
		case 'n':
			value = nil
		case '"':
			value = stringText(value)
		}
		switch {
		case p.taken(name) || p.forges(name, ev):
			if !mapped || !repeats(ev, ofColumns, name, value) {
				fault = fmt.Sprintf("has a member %.100q, which is the name of another header", name)
			}
		case strings.IndexByte(name, 0) >= 0: // jsonb has no such names
			fault = fmt.Sprintf("has a member %.100q: PostgreSQL cannot store that name as text, nor can consumers", name)
		default:
			ev.Headers = append(ev.Headers, codec.Header{Name: name, Value: value})
		}
	})
	if fault != "" {
		return p.reject(c, ev, p.members, fault, hint)
	}
	return nil
}

// MeansNoHeaders reports whether trimmed JSON text is null, as ORMs store a missing value, or [], as PHP encodes an empty map.
func MeansNoHeaders(text []byte) bool {
	rest, isList := bytes.CutPrefix(text, []byte("["))
	return string(text) == "null" || isList && string(bytes.TrimLeft(rest, space)) == "]"
}

// stringText gives the text of a valid JSON string, with U+FFFD for bytes that are not UTF-8.
func stringText(quoted []byte) []byte {
	if !utf8.Valid(quoted) {
		quoted = []byte(string(bytes.Runes(quoted)))
	}
	return unquoted(quoted)
}

// memberName returns the name as a string. Short names are cached, so that the usual row costs no allocation.
func (p *Plan) memberName(text []byte) string {
	const mostNames, longestName = 256, 128
	name, known := p.memberNames[string(text)]
	if known {
		return name
	}
	if name = string(text); len(name) <= longestName {
		if p.memberNames == nil || len(p.memberNames) >= mostNames {
			p.memberNames = make(map[string]string)
		}
		p.memberNames[name] = name
	}
	return name
}

// repeats reports whether a member only says what the id or one of the event's first n headers says.
func repeats(ev *Event, n int, name string, value []byte) bool {
	if name == "id" {
		return bytes.Equal(value, ev.ID)
	}
	for _, h := range ev.Headers[:n] {
		if h.Name == name {
			return bytes.Equal(h.Value, value)
		}
	}
	return false
}

// taken says whether a header of that name comes from elsewhere.
func (p *Plan) taken(name string) bool {
	for i := range p.headers {
		if p.headers[i].name == name {
			return true
		}
	}
	return name == "id" || p.table.hasValue(name) || strings.HasPrefix(name, "walpost-")
}

// synonyms are the names under which package outbox reads one header. It takes the first that a record has.
var synonyms = [...][]string{
	{"aggregate_type", "aggregateType", "aggregatetype"},
	{"aggregate_version", "aggregateVersion", "aggregateversion"},
	{"event_type", "eventType", "eventtype", "type"},
	{"schema_version", "schemaVersion", "schemaversion"},
	{"occurred_at", "occurredAt", "occurredat"},
	tenantHeaders,
}

var tenantHeaders = []string{"tenant_id", "tenantId", "tenant"}

// forges says whether consumers would read a member of that name in place of a column.
func (p *Plan) forges(name string, ev *Event) bool {
	for _, names := range synonyms {
		if i := slices.Index(names, name); i >= 0 && slices.ContainsFunc(names, p.taken) {
			// The headers of columns come first, and there are no more of them than the plan has.
			return !slices.ContainsFunc(ev.Headers[:min(len(ev.Headers), len(p.headers)+len(p.values))], func(h codec.Header) bool {
				return h.Value != nil && slices.Contains(names[:i], h.Name)
			})
		}
	}
	return false
}

// emptyObject is what a default gives; it costs nothing.
var emptyObject = []byte("{}")
