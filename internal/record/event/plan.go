package event

import (
	"fmt"
	"slices"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/codec"
)

// keepBytes is the size up to which a Plan keeps its buffer for decoded bytea
// values. One large event must not occupy memory for ever.
const keepBytes = 1 << 20

// Plan makes events of one relation's rows. It is not safe for concurrent use:
// decoded bytea values live in it.
type Plan struct {
	rel    *decoder.Relation
	table  *Table
	source uint32

	id, payload                        int
	aggregateType, aggregateID         int      // -1: none
	typ, timestamp, partition, members int      // -1: none
	types                              []uint32 // base types of the columns
	headers                            []planHeader
	values                             []codec.Header // the constants of Table.Values
	derived                            *derived       // nil if no header is computed
	buf                                []byte
	memberNames                        map[string]string // see memberName
}

type planHeader struct {
	name     string
	column   int
	required bool
}

func compile(rel *decoder.Relation, t *Table, source uint32) (*Plan, error) {
	at := index(rel)
	t = t.as(at)
	s, err := resolve(at, t)
	if err != nil {
		return nil, err
	}
	for _, h := range t.Headers {
		if !has(at, h.Column) {
			return nil, missingHeader(t, h)
		}
	}
	place := func(name string) int {
		if i, there := at[name]; there && name != "" {
			return i
		}
		return -1
	}
	p := &Plan{
		rel: rel, table: t, source: source,
		id:            place(s.columns.ID),
		aggregateType: place(s.columns.AggregateType),
		aggregateID:   place(s.columns.AggregateID),
		payload:       place(s.columns.Payload),
		typ:           place(s.columns.Type),
		timestamp:     place(s.columns.Timestamp),
		partition:     place(s.columns.Partition),
		members:       place(s.members),
	}
	for _, column := range rel.Columns {
		p.types = append(p.types, baseType(column))
	}
	if t.Columns.Headers != "" {
		p.members = place(t.Columns.Headers)
	} else if p.members >= 0 && (configured(t, s.members) || !isJSON(p.types[p.members])) {
		p.members = -1
	}
	if err := p.checkTypes(); err != nil {
		return nil, err
	}
	p.addHeaders(at, s)
	if err := p.compileDerived(at); err != nil {
		return nil, err
	}
	return p, nil
}

// Uses says whether a column of the relation gives something of the event.
func (p *Plan) Uses(column int) bool {
	used := []int{p.id, p.aggregateType, p.aggregateID, p.payload, p.typ, p.timestamp, p.partition, p.members}
	if p.derived.traces() {
		used = append(used, p.derived.trace)
	}
	if p.table.CloudEvents {
		used = append(used, p.derived.cloudEvents.time)
	}
	return slices.Contains(used, column) || slices.ContainsFunc(p.headers, func(h planHeader) bool { return h.column == column })
}

// ConstantTenant returns the tenant that consumers read, if it is the same for all rows of the table, or else "".
func (p *Plan) ConstantTenant() string {
	constants := Event{Headers: p.values}
	if i := slices.IndexFunc(tenantHeaders, p.taken); i >= 0 {
		return string(constants.header(tenantHeaders[i]))
	}
	return ""
}

// MayGive says whether an event of the relation can have a header of that name.
func (p *Plan) MayGive(header string) bool {
	if p.table.CloudEvents && slices.Contains(ceHeaders[:], header) || p.derived.traces() && (header == TraceParent || header == TraceState) {
		return true
	}
	return p.members >= 0 || p.table.hasValue(header) || slices.ContainsFunc(p.headers, func(h planHeader) bool { return h.name == header })
}

// Headers returns the headers that columns of the relation give.
func (p *Plan) Headers() (given []string) {
	for _, h := range p.headers {
		given = append(given, h.name)
	}
	if p.derived.traces() {
		given = append(given, TraceParent)
	}
	return given
}

// addHeaders lists the header columns in the order that the package documents.
func (p *Plan) addHeaders(at map[string]int, s shape) {
	if p.aggregateType >= 0 {
		p.headers = append(p.headers, planHeader{"aggregate_type", p.aggregateType, false})
	}
	if p.typ >= 0 {
		p.headers = append(p.headers, planHeader{"event_type", p.typ, false})
	}
	for _, name := range s.optional {
		if i, there := at[name]; there && !configured(p.table, name) && !p.table.hasValue(name) && name != p.table.TraceColumn {
			p.headers = append(p.headers, planHeader{name, i, false})
		}
	}
	for _, h := range p.table.Headers {
		p.headers = append(p.headers, planHeader{h.Name, at[h.Column], h.Required})
	}
}

func (t *Table) hasValue(header string) bool {
	return slices.ContainsFunc(t.Values, func(h HeaderValue) bool { return h.Name == header })
}

// configured says whether a configured header is taken from that column, or has
// its name.
func configured(t *Table, column string) bool {
	return slices.ContainsFunc(t.Headers, func(h HeaderColumn) bool { return h.Column == column || h.Name == column })
}

// Relation is the description that the plan was made for. Another one needs
// another plan.
func (p *Plan) Relation() *decoder.Relation { return p.rel }

// Columns names the columns in their roles, whether they are configured or were recognized.
func (p *Plan) Columns() Columns {
	return Columns{
		ID: p.name(p.id), AggregateType: p.name(p.aggregateType), AggregateID: p.name(p.aggregateID), Type: p.name(p.typ), Payload: p.name(p.payload),
		Timestamp: p.name(p.timestamp), Partition: p.name(p.partition), Headers: p.name(p.members), OptionalKey: p.table.Columns.OptionalKey,
	}
}

func (p *Plan) name(column int) string {
	if column < 0 {
		return ""
	}
	return p.rel.Columns[column].Name
}

// Event fills ev from an inserted row. What ev points to is valid until the next
// call of Event, and no longer than c. The error is a *Reject when the row is at
// fault; ev then holds what was read before.
func (p *Plan) Event(c *decoder.Change, ev *Event) error {
	if c.Kind != decoder.KindInsert || c.Relation != p.rel || c.Transaction == nil || len(c.New) != len(p.rel.Columns) {
		return fmt.Errorf("table %s at %s: the plan does not fit this %s", p.table.Name, c.LSN, c.Kind)
	}
	*ev = Event{Table: p.table.Name, Schema: p.rel.Namespace, Source: p.source, Headers: ev.Headers[:0]}
	p.buf = p.buf[:0]
	var err error
	if ev.ID, err = p.needed(c, ev, p.id); err != nil {
		return err
	}
	if p.types[p.id] == oidBytea {
		ev.BinaryID, ev.ID = ev.ID, c.New[p.id].Data
	}
	if p.aggregateType >= 0 {
		if ev.AggregateType, err = p.needed(c, ev, p.aggregateType); err != nil {
			return err
		}
	}
	if ev.AggregateID, err = p.readKey(c, ev); err != nil {
		return err
	}
	if ev.Type, err = p.optional(c, ev, p.typ); err != nil {
		return err
	}
	if ev.Payload, err = p.value(c, ev, p.payload); err != nil {
		return err
	}
	if ev.Partition, err = p.optional(c, ev, p.partition); err != nil {
		return err
	}
	if err := p.readTime(c, ev); err != nil {
		return err
	}
	size := 0
	for i := range p.headers {
		h := &p.headers[i]
		if c.New[h.column].Kind == decoder.Null && !h.required {
			continue // as most of them
		}
		v, err := p.value(c, ev, h.column)
		if err != nil {
			return err
		}
		if size += len(v); size > mostBesidePayload {
			return p.reject(c, ev, h.column, fmt.Sprintf("makes the headers larger than %d bytes", mostBesidePayload), intoPayload)
		}
		if v == nil {
			if h.required {
				return p.reject(c, ev, h.column, "NULL, but it is a required header",
					"make the column NOT NULL, or the header optional in the configuration")
			}
			continue
		}
		ev.Headers = append(ev.Headers, codec.Header{})
		last := &ev.Headers[len(ev.Headers)-1]
		last.Name, last.Value = h.name, v // in place: the copy of a literal makes the processor wait
	}
	if p.values != nil {
		ev.Headers = append(ev.Headers, p.values...)
	}
	if p.members >= 0 {
		err = p.readMembers(c, ev)
	}
	if d := p.derived; d != nil && err == nil {
		if d.buf, err = p.derive(c, ev, d.buf[:0]); cap(d.buf) > keepBytes {
			d.buf = nil
		}
	}
	return err
}

// readKey returns nil for an event without a key.
func (p *Plan) readKey(c *decoder.Change, ev *Event) ([]byte, error) {
	if p.aggregateID >= 0 && !p.table.Columns.OptionalKey {
		return p.needed(c, ev, p.aggregateID)
	}
	key, err := p.optional(c, ev, p.aggregateID)
	if len(key) == 0 {
		return nil, err
	}
	return key, nil
}

// Aggregate fills what a row says of its aggregate, also where the rest of it makes no
// event. What cannot be read stays nil.
func (p *Plan) Aggregate(c *decoder.Change, ev *Event) {
	*ev = Event{Table: p.table.Name, Schema: p.rel.Namespace, Source: p.source, Headers: ev.Headers[:0]}
	read := func(column int) []byte {
		if column < 0 || len(c.New) <= column || c.New[column].Kind != decoder.Text || len(c.New[column].Data) > mostBesidePayload {
			return nil
		}
		if p.types[column] == oidBytea {
			value, _ := appendBytea(nil, c.New[column].Data) // not into the plan's buffer: the row's record may point there
			return value
		}
		return c.New[column].Data
	}
	ev.ID, ev.AggregateType, ev.AggregateID, ev.Type = read(p.id), read(p.aggregateType), read(p.aggregateID), read(p.typ)
	if ev.ID != nil {
		ev.ID = c.New[p.id].Data // a bytea id as text
	}
	for i := range p.headers {
		if v := read(p.headers[i].column); v != nil {
			ev.Headers = append(ev.Headers, codec.Header{Name: p.headers[i].name, Value: v})
		}
	}
	ev.Headers = append(ev.Headers, p.values...)
	if p.derived != nil {
		_, _ = p.derive(c, ev, nil) // the topic may use these headers
	}
}

// mostBesidePayload bounds each column that gives a key or headers. On its way into quarantine such a value is in
// memory many times. A broker with Kafka's default settings takes no record of this size.
const mostBesidePayload = 1 << 20

// tooLarge says that a value is above that bound.
func tooLarge(value []byte) string {
	return fmt.Sprintf("has %d bytes, but columns other than the payload are limited to %d", len(value), mostBesidePayload)
}

const intoPayload = "the application must write large data into the payload; for this event, see docs/quarantine.md"

// value gives a column's text, or the bytes of a bytea; nil for NULL.
func (p *Plan) value(c *decoder.Change, ev *Event, column int) ([]byte, error) {
	v := &c.New[column]
	switch v.Kind {
	case decoder.Text:
		if len(v.Data) > mostBesidePayload && column != p.payload {
			return nil, p.reject(c, ev, column, tooLarge(v.Data), intoPayload)
		}
		if p.types[column] == oidBytea {
			return p.decode(c, ev, column, v.Data)
		}
		return v.Data, nil
	case decoder.Null:
		return nil, nil
	case decoder.Unchanged:
		return nil, p.reject(c, ev, column, "its value was not sent (unchanged TOAST)",
			"an inserted row always carries its values; check that nothing rewrites the replication stream")
	default:
		return nil, p.reject(c, ev, column, "its value arrived in binary format, which walpost did not request",
			"check that nothing rewrites the replication stream")
	}
}

func (p *Plan) optional(c *decoder.Change, ev *Event, column int) ([]byte, error) {
	if column < 0 {
		return nil, nil
	}
	return p.value(c, ev, column)
}

func (p *Plan) needed(c *decoder.Change, ev *Event, column int) ([]byte, error) {
	v, err := p.value(c, ev, column)
	if err == nil && len(v) == 0 {
		text := "empty"
		if v == nil {
			text = "NULL"
		}
		err = p.reject(c, ev, column, text+", but required for an event",
			"the application must write it; a NOT NULL and a CHECK constraint on the column keep such rows out")
	}
	return v, err
}

// readTime never rejects a value, whatever it holds: a wrong timestamp is not
// worth an event.
func (p *Plan) readTime(c *decoder.Change, ev *Event) error {
	ev.Time = c.Transaction.CommitTime
	if p.timestamp < 0 {
		return nil
	}
	v, err := p.value(c, ev, p.timestamp)
	if err != nil {
		return err
	}
	if at, ok := recordTime(p.types[p.timestamp], v); ok {
		ev.Time, ev.Dated = at, true
	}
	return nil
}

func (p *Plan) reject(c *decoder.Change, ev *Event, column int, text, hint string) *Reject {
	r := &Reject{Table: p.table.Name, Column: p.name(column), EventID: string(ev.ID), Err: problem.New(text, hint)}
	if c.Transaction != nil {
		r.LSN = c.Transaction.CommitLSN
	}
	return r
}
