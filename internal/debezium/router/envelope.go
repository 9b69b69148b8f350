package router

import (
	"strconv"
	"strings"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// maxEnvelopes is the size of Debezium's own cache (EventRouterDelegate), which
// forgets single schemas where this one forgets all.
const maxEnvelopes = 10000

// maxEnvelopeBytes bounds the cached schemas, measured by their identities.
const maxEnvelopeBytes = 4 << 20

// version is what the version column says; null is one as well.
type version struct {
	valid  bool
	number int64
}

// envelopes are the schemas of envelopes, of all tables together. Debezium makes a
// schema for the first row with a payload schema, or with a version, and then keeps
// it for all others, whatever their routing value and their columns are.
type envelopes struct {
	byPointer map[*kafkaconnect.Schema]*kafkaconnect.Schema // what byPayload has, quickly
	byPayload map[string]*kafkaconnect.Schema
	byVersion map[version]*kafkaconnect.Schema
	held      int // bytes
}

func newEnvelopes() envelopes {
	return envelopes{map[*kafkaconnect.Schema]*kafkaconnect.Schema{}, map[string]*kafkaconnect.Schema{}, map[version]*kafkaconnect.Schema{}, 0}
}

// envelopeSchema finds or makes the schema for a payload's.
func (p *Plan) envelopeSchema(payload *kafkaconnect.Schema) *kafkaconnect.Schema {
	e := &p.router.schemas
	if p.version >= 0 || p.router.opt.Early {
		var v kafkaconnect.Value
		if p.version >= 0 {
			v = p.fields[p.version].value
		}
		key := version{v.Valid, v.Int}
		s := e.byVersion[key]
		if s == nil {
			s = p.newEnvelope(payload)
			if v.Valid {
				number := int32(v.Int)
				s.Version = &number
			}
			e.byVersion[key] = s
		}
		return s
	}
	if s := e.byPointer[payload]; s != nil {
		return s
	}
	if len(e.byPointer) >= maxEnvelopes {
		clear(e.byPointer)
	}
	key := identity(payload)
	s := e.byPayload[key]
	if s == nil {
		if len(e.byPayload) >= maxEnvelopes {
			clear(e.byPayload)
		}
		s = p.newEnvelope(payload)
		e.byPayload[key] = s
	}
	e.byPointer[payload] = s
	return s
}

// newEnvelope names the schema after the row at hand, and makes room for it in the cache.
func (p *Plan) newEnvelope(payload *kafkaconnect.Schema) *kafkaconnect.Schema {
	s := &kafkaconnect.Schema{
		Type: kafkaconnect.Struct, Name: p.prefix + string(p.fields[p.route].value.Bytes) + ".Value",
		Fields: []kafkaconnect.Field{{Name: payloadField, Schema: payload}},
	}
	for _, e := range p.envelope {
		s.Fields = append(s.Fields, kafkaconnect.Field{Name: e.name, Schema: p.schema(e.field)})
	}
	size := len(identity(s))
	if p.router.schemas.held+size > maxEnvelopeBytes {
		p.router.schemas = newEnvelopes()
	}
	p.router.schemas.held += size
	return s
}

// wrap makes the envelope of a payload and the placed columns.
func (p *Plan) wrap(c *decoder.Change, payload *kafkaconnect.Schema, v kafkaconnect.Value) (*kafkaconnect.Schema, kafkaconnect.Value, error) {
	fail := func(column, text string) (*kafkaconnect.Schema, kafkaconnect.Value, error) {
		return nil, kafkaconnect.Value{}, p.reject(c, column, text,
			"Debezium also fails here; if the table was altered, restart the relay; otherwise use the same envelope columns for all rows of a schema version and in all outbox tables")
	}
	if route := p.fields[p.route]; !route.value.Valid {
		_, err := p.topic(c)
		return nil, kafkaconnect.Value{}, err
	}
	if payload == nil || v.Text {
		return nil, kafkaconnect.Value{}, p.reject(c, p.fields[p.payload].column.Name, "the payload could not be expanded, although its schema was inferred",
			kafkaconnect.HintMisfit)
	}
	s := p.envelopeSchema(payload)
	if cap(p.list) < len(s.Fields) {
		p.list = make([]kafkaconnect.Value, len(s.Fields))
	}
	list := p.list[:len(s.Fields)]
	clear(list)
	if !fits(s.Fields[0].Schema, payload, v) {
		return fail(p.fields[p.payload].column.Name, "the payload does not match the envelope schema set by an earlier row")
	}
	list[0] = v
	for i, e := range p.envelope {
		at := i + 1
		if at >= len(s.Fields) || s.Fields[at].Name != e.name {
			for at = range s.Fields {
				if s.Fields[at].Name == e.name {
					break
				}
			}
		}
		value := *p.get(e.field)
		if s.Fields[at].Name != e.name || !fits(s.Fields[at].Schema, p.schema(e.field), value) {
			return fail(p.fields[e.field].column.Name, "the value does not match the envelope schema set by an earlier row")
		}
		list[at] = value
	}
	return s, kafkaconnect.Value{Valid: true, List: list}, nil
}

// fits is ConnectSchema.validateValue, for a value that was made for own.
func fits(s, own *kafkaconnect.Schema, v kafkaconnect.Value) bool {
	if !v.Valid {
		return s.Optional
	}
	if s == own {
		return true
	}
	switch s.Type {
	case kafkaconnect.Array, kafkaconnect.Map: // unlike a struct, these values do not carry their own schema
		return identity(s.Key) == identity(own.Key) && identity(s.Elem) == identity(own.Elem)
	case kafkaconnect.Struct:
		return identity(s) == identity(own)
	}
	return s.Type == own.Type && logical(s) == logical(own)
}

// logical names the types of Connect's own whose values are other objects.
func logical(s *kafkaconnect.Schema) string {
	if strings.HasPrefix(s.Name, "org.apache.kafka.connect.data.") {
		return s.Name
	}
	return ""
}

// identity is a text that equal schemas share, and only they.
func identity(s *kafkaconnect.Schema) string {
	var b strings.Builder
	writeIdentity(&b, s)
	return b.String()
}

func writeIdentity(b *strings.Builder, s *kafkaconnect.Schema) {
	if s == nil {
		b.WriteByte('-')
		return
	}
	b.WriteString(strconv.Itoa(int(s.Type)))
	b.WriteString(strconv.FormatBool(s.Optional))
	b.WriteString(strconv.Itoa(len(s.Name)) + ":")
	b.WriteString(s.Name)
	if s.Version != nil {
		b.WriteString(strconv.Itoa(int(*s.Version)))
	}
	b.WriteString(strconv.Quote(s.Doc))
	for _, p := range s.Parameters {
		b.WriteString(strconv.Quote(p.Name) + "=" + strconv.Quote(p.Value))
	}
	if s.Default != nil {
		b.WriteByte('d')
		writeValue(b, *s.Default)
	}
	b.WriteByte('(')
	for _, f := range s.Fields {
		b.WriteString(strconv.Quote(f.Name))
		writeIdentity(b, f.Schema)
	}
	writeIdentity(b, s.Key)
	writeIdentity(b, s.Elem)
	b.WriteByte(')')
}

func writeValue(b *strings.Builder, v kafkaconnect.Value) {
	b.WriteString(strconv.FormatBool(v.Valid) + strconv.FormatInt(v.Int, 10) + "," + strconv.FormatFloat(v.Float, 'g', -1, 64) + strconv.Quote(string(v.Bytes)) + "[")
	for _, e := range v.List {
		writeValue(b, e)
	}
	b.WriteByte(']')
}
