package event

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/walpost/walpost/decoder"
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
func (p *Plan) readMembers(c *decoder.Change, ev *Event) error {
	v, err := p.value(c, ev, p.members)
	if err != nil || v == nil {
		return err
	}
	const hint = `write a JSON object such as {"name": "value"}, without the names of other headers, or names that begin with walpost-`
	if bytes.Equal(v, emptyObject) {
		return nil
	}
	dec := json.NewDecoder(bytes.NewReader(v))
	if t, err := dec.Token(); err != nil || t != json.Delim('{') {
		return p.reject(c, ev, p.members, "not a JSON object", hint)
	}
	for n := 1; dec.More(); n++ {
		if n > mostMembers {
			return p.reject(c, ev, p.members, tooManyMembers, hint)
		}
		t, err := dec.Token()
		name, isName := t.(string)
		if err != nil || !isName {
			return p.reject(c, ev, p.members, "not a JSON object", hint)
		}
		if p.taken(name) || p.forges(name, ev) {
			return p.reject(c, ev, p.members, fmt.Sprintf("has a member %.100q, which is the name of another header", name), hint)
		}
		if strings.IndexByte(name, 0) >= 0 { // only the type json has such names
			return p.reject(c, ev, p.members, fmt.Sprintf("has a member %.100q: PostgreSQL cannot store that name as text, nor can consumers", name), hint)
		}
		var raw json.RawMessage
		if err := dec.Decode(&raw); err != nil {
			return p.reject(c, ev, p.members, "member "+strconv.Quote(name)+" is not JSON", hint)
		}
		value := []byte(raw)
		switch raw[0] {
		case 'n':
			value = nil
		case '"':
			var s string
			if err := json.Unmarshal(raw, &s); err != nil {
				return p.reject(c, ev, p.members, "member "+strconv.Quote(name)+" is not JSON", hint)
			}
			value = []byte(s)
		}
		ev.Headers = append(ev.Headers, Header{Name: name, Value: value})
	}
	if _, err := dec.Token(); err != nil {
		return p.reject(c, ev, p.members, "not a JSON object", hint)
	}
	return nil
}

// taken says whether a header of that name comes from elsewhere.
func (p *Plan) taken(name string) bool {
	for i := range p.headers {
		if p.headers[i].name == name {
			return true
		}
	}
	return name == "id" || strings.HasPrefix(name, "walpost-")
}

// synonyms are the names under which package outbox reads one header. It takes the first that a record has.
var synonyms = [...][]string{
	{"aggregate_type", "aggregateType", "aggregatetype"},
	{"aggregate_version", "aggregateVersion", "aggregateversion"},
	{"event_type", "eventType", "eventtype", "type"},
	{"schema_version", "schemaVersion", "schemaversion"},
	{"occurred_at", "occurredAt", "occurredat"},
	{"tenant_id", "tenantId", "tenant"},
}

// forges says whether consumers would read a member of that name in place of a column.
func (p *Plan) forges(name string, ev *Event) bool {
	for _, names := range synonyms {
		if i := slices.Index(names, name); i >= 0 && slices.ContainsFunc(names, p.taken) {
			// The headers of columns come first, and there are no more of them than the plan has.
			return !slices.ContainsFunc(ev.Headers[:min(len(ev.Headers), len(p.headers))], func(h Header) bool {
				return h.Value != nil && slices.Contains(names[:i], h.Name)
			})
		}
	}
	return false
}

// emptyObject is what a default gives; it costs nothing.
var emptyObject = []byte("{}")
