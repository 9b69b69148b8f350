package registry

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/kafka/codec"
)

// The classes that New knows.
const (
	ClassApicurioAvro  = "io.apicurio.registry.utils.converter.AvroConverter"
	ClassApicurioJSON  = "io.apicurio.registry.utils.converter.ExtJsonConverter"
	ClassConfluentAvro = "io.confluent.connect.avro.AvroConverter"
	ClassProtobuf      = "io.confluent.connect.protobuf.ProtobufConverter"
	ClassJSONSchema    = "io.confluent.connect.json.JsonSchemaConverter"
)

// What bounds the caches; expanded payloads make schemas from what is in them.
const (
	maxSchemas = 4096
	maxHeld    = 4 << 20 // bytes of text; a newest version that is parsed takes ten times as much
	entrySize  = 64      // bytes that a topic's entry takes beside its name
)

// maxSchema bounds the text of one schema. Confluent's registry keeps none above 1 MB, and
// answers as if it were broken: the relay could not tell that one row is at fault.
const maxSchema = 512 << 10

var errTooLarge = errors.New("the value's fields produce a schema that is too large for a registry")

// errMapDefault: no column has one.
var errMapDefault = errors.New("a map has a default, which is not supported")

// naming says under which name a schema is kept.
type naming uint8

const (
	byTopic naming = iota
	byRecord
	byTopicRecord
	byQualifiedRecord
	byBareTopic
)

// subject is where a registry keeps the versions of a schema. Confluent's has no
// groups.
type subject struct{ group, name string }

// store is a registry's API.
type store interface {
	// id gives the number of a schema, and registers it if that is wanted.
	id(at subject, kind, text string) (int64, error)
	// latest gives the newest version.
	latest(at subject) (id int64, text string, err error)
	// recheck returns the id to use in place of a cached one. It waits only briefly for the registry.
	recheck(w *written, kind, text string) (int64, error)
}

// converter makes the bytes; its options decide where the schema's number stands.
type converter struct {
	class        string // short
	role         kafkaconnect.Role
	dialect      dialect
	store        store
	naming       naming
	group        string       // instead of the strategy's
	artifact     string       // instead of the strategy's
	confluent    bool         // some details are those of Confluent's converters
	extended     bool         // JSON with the schema's number
	proto        bool         // Protobuf in place of Avro
	json         *jsonSchemas // JSON Schema in place of Avro; nil: it is not
	idSize       int          // bytes of the number before the value; 0: it is in a header
	idHeader     string
	globalIDs    bool          // Apicurio's ids of versions, which differ between topics
	compares     bool          // see NewComparing
	newest       bool          // write with the newest version, not with ours
	strict       bool          // the newest version has to be compatible with ours
	refresh      time.Duration // of what the registry answered; 0: never
	recheckAfter time.Duration // see recheck; 0: never
	now          func() time.Time
	payload      kafkaconnect.Converter // of extended and json
	withSchema   kafkaconnect.Converter

	associations *associations // asked before naming applies; nil: there are none

	topic   string
	schemas map[*kafkaconnect.Schema]*schema
	numbers map[schemaKey]*written
	held    int // bytes of the texts in both
	headers []codec.Header
	lacking bool // see LacksSchema

	silentUntil time.Time // nothing is rechecked before, because a recheck got no answer
}

var _ kafkaconnect.Registered = (*converter)(nil)

// schemaKey is a subject and a schema's text. Apicurio's cache knows texts only, so that
// one registration serves all topics: the subject is empty then.
type schemaKey struct {
	at   subject
	text string
}

// schema is what is known of a Connect schema.
type schema struct {
	from    *kafkaconnect.Schema // as it is written
	text    string
	record  *node               // only its name; nil: it is no record
	path    string              // of Protobuf's message
	written map[string]*written // by topic
}

// written says how a schema's values are written.
type written struct {
	prefix  []byte         // before the value
	headers []codec.Header // with the number, where no prefix has it
	latest  *node          // schema that values are written with; nil: their own
	until   time.Time      // zero: for ever
	lacking bool           // the number is 0; see NewComparing

	id        int64
	at        subject   // that gave the id
	recheckAt time.Time // zero: never
}

// Check implements kafkaconnect.Registered.
func (c *converter) Check(s *kafkaconnect.Schema) error {
	if _, err := c.schema(s); err != nil {
		return c.fail(err.Error(), "choose another converter")
	}
	return nil
}

// Topic implements kafkaconnect.Registered.
func (c *converter) Topic(name string) { c.topic = name }

// Headers implements kafkaconnect.Registered.
func (c *converter) Headers() []codec.Header { return c.headers }

// IDVaries implements kafkaconnect.Registered. A latest version can change at any time, and a global id is that of
// the first topic that the converter has met.
func (c *converter) IDVaries() bool { return c.newest || c.globalIDs }

// WritesJSON implements kafkaconnect.Registered.
func (c *converter) WritesJSON() bool { return c.extended || c.json != nil }

// WritesLatest implements kafkaconnect.Registered.
func (c *converter) WritesLatest() bool { return c.newest }

// LacksSchema implements kafkaconnect.Registered.
func (c *converter) LacksSchema() bool { return c.lacking }

// SchemaID implements kafkaconnect.Registered.
func (c *converter) SchemaID() codec.SchemaID {
	switch {
	case c.extended:
		return codec.SchemaID{JSON: true}
	case c.idSize > 0:
		return codec.SchemaID{Prefix: 1 + c.idSize}
	}
	return codec.SchemaID{Header: c.idHeader}
}

// Convert implements kafkaconnect.Converter.
func (c *converter) Convert(dst []byte, s *kafkaconnect.Schema, v kafkaconnect.Value) ([]byte, bool, error) {
	c.headers = nil
	c.lacking = false
	if !v.Valid && (s == nil || c.payload == nil) {
		if s != nil && !s.Optional {
			return dst, false, c.fail("a required value is null", "make the column nullable")
		}
		return dst, true, nil
	}
	if s == nil {
		return dst, false, c.refuse("a value without a schema", "remove the transform that drops the schema")
	}
	if isMisfit(s, v) {
		return dst, false, c.fail("a string where a "+kindName(s.Type)+" is expected", kafkaconnect.HintMisfit)
	}
	known := c.schemas[s]
	if known == nil {
		var err error
		switch known, err = c.schema(s); {
		case errors.Is(err, errTooLarge):
			return dst, false, c.fail(err.Error(), "put data that varies between payloads in values, not in field names")
		case err != nil:
			return dst, false, c.fail(err.Error(), "rename the field, or remove it from the payload")
		}
		known.written = map[string]*written{}
		c.makeRoom(max(len(known.text), least(s, maxSchema))) // the cache keeps s too
		c.schemas[s] = known
	}
	w, had := known.written[c.topic]
	if !had || c.isPast(w.until) || c.isPast(w.recheckAt) {
		var err error
		if w, err = c.number(known); err != nil {
			return dst, false, err
		}
		if known.written[c.topic] = w; !had {
			c.makeRoom(len(c.topic) + entrySize)
		}
	}
	out, err := c.write(append(dst, w.prefix...), known, w.latest, v)
	if err != nil && w.latest != nil && c.compares {
		w = c.withoutID(known)
		out, err = c.write(append(dst, w.prefix...), known, nil, v)
	}
	if err != nil {
		return dst, false, err
	}
	c.headers = w.headers
	c.lacking = w.lacking
	return out, false, nil
}

// makeRoom empties the caches where they would become too large with a text of n bytes.
func (c *converter) makeRoom(n int) {
	if c.held += n; c.held > maxHeld || len(c.schemas) >= maxSchemas || len(c.numbers) >= maxSchemas {
		clear(c.schemas)
		clear(c.numbers)
		c.held = n
	}
}

func part(role kafkaconnect.Role) string {
	if role == kafkaconnect.RoleKey {
		return "key"
	}
	return "value"
}

func (c *converter) write(dst []byte, known *schema, latest *node, v kafkaconnect.Value) ([]byte, error) {
	switch {
	case c.extended:
		out, _, err := c.payload.Convert(dst, known.from, v)
		return append(out, '}'), err
	case c.json != nil:
		out, _, err := c.payload.Convert(dst, known.from, v)
		return out, err
	case c.proto:
		out, err := c.dialect.proto(dst, known.from, v)
		if err != nil {
			return dst, c.fail(err.Error(), "correct the row")
		}
		return out, nil
	case latest != nil:
		out, err := c.dialect.as(dst, latest, known.from, v)
		if err != nil {
			return dst, c.fail("the registered schema does not match: "+err.Error(), "register a version that has the payload's fields in the same order, or register schemas automatically")
		}
		return out, nil
	case c.confluent && known.from.Type == kafkaconnect.Bytes && !known.from.Optional:
		return append(dst, bytesOf(known.from, v)...), nil
	}
	out, err := c.dialect.encode(dst, known.from, &v)
	if err != nil {
		return dst, c.fail(err.Error(), "correct the row")
	}
	return out, nil
}

// schema makes what the registry is told of s.
func (c *converter) schema(s *kafkaconnect.Schema) (*schema, error) {
	if least(s, maxSchema) > maxSchema {
		return nil, errTooLarge
	}
	known, err := c.describe(s)
	if err == nil && len(known.text) > maxSchema {
		err = errTooLarge
	}
	return known, err
}

// least is what the text of a schema takes at least in Avro, in bytes; counting ends above most.
func least(s *kafkaconnect.Schema, most int) int {
	if s == nil {
		return 0
	}
	n := len(s.Name) + least(s.Elem, most)
	if s.Type == kafkaconnect.Struct {
		n += len(`["null",{"type":"record","name":"","fields":[],"connect.name":""}],"default":null`)
	}
	for i := 0; i < len(s.Fields) && n <= most; i++ {
		n += len(`"":"int"`) + len(s.Fields[i].Name) + least(s.Fields[i].Schema, most-n)
	}
	return n
}

func (c *converter) describe(s *kafkaconnect.Schema) (*schema, error) {
	if c.extended {
		text, err := c.schemaText(s)
		return &schema{from: s, text: text}, err
	}
	if c.json != nil {
		text, err := c.json.print(nil, s, noIndex)
		known := &schema{from: s, text: string(text)}
		if s.Name != "" && !s.Optional {
			known.record = &node{kind: "record", name: s.Name}
		}
		return known, err
	}
	if c.proto {
		text, path, err := c.dialect.protoOf(s)
		known := &schema{from: s, text: text, path: path}
		if s.Type == kafkaconnect.Struct {
			space, name := (&builder{opt: &c.dialect}).split(path)
			known.record = &node{kind: "record", space: space, name: name}
		}
		return known, err
	}
	n, err := avroOf(s, &c.dialect)
	if err != nil {
		return nil, err
	}
	if n.kind == "union" && s.Type == kafkaconnect.Struct && !c.confluent {
		plain := *s
		plain.Optional = false
		s, n = &plain, n.union[len(n.union)-1]
	}
	known := &schema{from: s, text: n.String()}
	if n.kind == "record" {
		known.record = &node{kind: n.kind, space: n.space, name: n.name}
	}
	return known, nil
}

// schemaText is what JsonConverter prints for the schema.
func (c *converter) schemaText(s *kafkaconnect.Schema) (string, error) {
	// Wrapped in a struct, it stands there as it is.
	wrap := &kafkaconnect.Schema{Type: kafkaconnect.Struct, Optional: true, Fields: []kafkaconnect.Field{{Name: "x", Schema: s}}}
	out, _, err := c.withSchema.Convert(nil, wrap, kafkaconnect.Value{})
	text := string(out)
	const head, tail = `{"schema":{"type":"struct","fields":[`, `,"field":"x"}],"optional":true},"payload":null}`
	if len(text) < len(head)+len(tail) {
		return "", errors.New("no schema")
	}
	return text[len(head):len(text)-len(tail)] + "}", err
}

// number finds out how values of the schema are written on the topic.
func (c *converter) number(known *schema) (*written, error) {
	at, err := c.subject(known)
	if err != nil {
		return nil, err
	}
	key := schemaKey{at, known.text}
	if !c.confluent && !c.newest {
		key.at = subject{}
	}
	switch w := c.numbers[key]; {
	case w == nil || c.isPast(w.until):
		return c.request(key, at, known)
	case c.isPast(w.recheckAt):
		return c.recheck(w, key, at, known)
	default:
		return w, nil
	}
}

// isPast reports whether a deadline is set and has passed.
func (c *converter) isPast(deadline time.Time) bool {
	return !deadline.IsZero() && c.now().After(deadline)
}

// request asks the registry under a subject how values of the schema are written, and caches the answer.
func (c *converter) request(key schemaKey, at subject, known *schema) (*written, error) {
	id, text, err := c.lookUp(at, known)
	no, isRefusal := errors.AsType[*refusal](err)
	if isRefusal && !no.outage && c.compares {
		return c.withoutID(known), nil // it is not cached by key, because another topic may have the schema
	}
	if err != nil {
		if c.associations != nil { // the same fault may have hidden the topic's association
			delete(c.associations.subjects, c.topic)
		}
		return nil, c.answer(at, err)
	}
	w := c.withID(id, text, known)
	switch {
	case text == known.text, c.json != nil, c.extended:
	case c.proto:
		err = checkLatestProto(text, known)
	default:
		w.latest, err = parseLatest(text, known, c.strict)
	}
	if err != nil && c.compares {
		return c.withoutID(known), nil // an earlier version may have matched
	}
	if err != nil {
		return nil, c.fail("the latest version of "+at.name+": "+err.Error(), hintLatest)
	}
	w.at = at
	if c.recheckAfter > 0 {
		w.recheckAt = c.now().Add(c.recheckAfter)
	}
	c.makeRoom(len(text))
	c.numbers[key] = w
	return w, nil
}

const hintLatest = "replace the payload with one that has the schema's fields in their order, none of them null; " +
	"or register a version that matches the payload, restart, and retry the event"

// lookUp returns the id and the text of the schema that values are written with.
func (c *converter) lookUp(at subject, known *schema) (id int64, text string, err error) {
	text = known.text
	if c.newest {
		id, text, err = c.store.latest(at)
	} else {
		id, err = c.store.id(at, c.kind(), text)
	}
	if err == nil && id <= 0 {
		err = errNoNumber
	}
	return id, text, err
}

// kind returns the registry's name for the format of the schemas.
func (c *converter) kind() string {
	switch {
	case c.extended:
		return "KCONNECT"
	case c.proto:
		return "PROTOBUF"
	case c.json != nil:
		return "JSON"
	}
	return "AVRO"
}

// withID returns how values are written with a registered schema of that id and text.
func (c *converter) withID(id int64, text string, known *schema) *written {
	w := &written{id: id}
	if c.refresh > 0 {
		w.until = c.now().Add(c.refresh)
	}
	switch {
	case c.extended:
		w.prefix = append(strconv.AppendInt([]byte(`{"schemaId":`), id, 10), `,"payload":`...)
	case c.idSize == 4:
		w.prefix = binary.BigEndian.AppendUint32([]byte{0}, uint32(id))
	case c.idSize == 8:
		w.prefix = binary.BigEndian.AppendUint64([]byte{0}, uint64(id))
	default:
		w.headers = []codec.Header{
			{Name: c.idHeader, Value: binary.BigEndian.AppendUint64(nil, uint64(id))},
			{Name: "apicurio." + part(c.role) + ".encoding", Value: []byte("BINARY")},
		}
	}
	if c.proto {
		w.prefix = append(w.prefix, indexes(text, known.path)...)
	}
	return w
}

// withoutID returns how values are written for a comparison: with their own schema and the id 0.
func (c *converter) withoutID(known *schema) *written {
	w := c.withID(0, known.text, known)
	w.lacking = true
	return w
}

// subject names the place of a schema in the registry.
func (c *converter) subject(known *schema) (subject, error) {
	at := subject{name: c.topic + "-" + part(c.role)}
	if c.associations != nil {
		switch name, err := c.associations.subject(c.topic, c.now); {
		case err != nil:
			return at, c.answer(at, err)
		case name != "":
			return subject{name: name}, nil
		}
	}
	if c.naming == byBareTopic {
		at.name = c.topic
	} else if c.naming != byTopic {
		r := known.record
		if r == nil {
			return at, c.fail("the naming strategy uses the record name, but this value is not a record", "use the topic naming strategy")
		}
		full, last, space := r.fullName(), r.name, r.space
		switch {
		case c.confluent && c.naming == byTopicRecord:
			at.name = c.topic + "-" + full
		case c.confluent, c.naming == byQualifiedRecord:
			at.name = full
		case c.naming == byTopicRecord:
			at = subject{space, c.topic + "-" + last}
		default:
			at = subject{space, last}
		}
	}
	if c.group != "" {
		at.group = c.group
	}
	if c.artifact != "" {
		at.name = c.artifact
	}
	return at, nil
}

func (c *converter) fail(text, hint string) error {
	return &kafkaconnect.Error{Converter: c.class, Err: problem.New(text, hint)}
}

func (c *converter) refuse(text, hint string) error {
	return &kafkaconnect.Error{Converter: c.class, Err: problem.New(text, hint), Refused: true}
}

// answer tells a registry that refuses from one that is not there.
func (c *converter) answer(at subject, err error) error {
	cause := &problem.Error{Text: "schema of " + at.name + ": " + err.Error()}
	e := &kafkaconnect.Error{Converter: c.class, Err: cause}
	var refusal *refusal
	var rule *ruleError
	switch {
	case errors.As(err, &rule):
		e.Refused, cause.Fix = true, problem.Plain(ruleHint)
	case !errors.As(err, &refusal):
		e.Passing, cause.Fix = true, problem.Plain("check that the schema registry is running and reachable; walpost retries automatically")
	case refusal.outage:
		e.Passing = true
		cause.Text += fmt.Sprintf(" (HTTP %d)", refusal.status)
		cause.Fix = problem.Plain("check the schema registry's credentials and address, and any proxy before it; walpost retries automatically, but reads changed options only at startup")
	case refusal.status == 404:
		cause.Fix = problem.Plain("register the schema, or switch automatic registration on")
	case refusal.status == 403:
		cause.Fix = problem.Plain("give walpost's account access to this subject")
	default:
		cause.Fix = problem.Plain("check why the registry rejected the schema; the usual cause is its compatibility rule")
	}
	e.SchemaRefused = refusal != nil && !refusal.outage
	return e
}
