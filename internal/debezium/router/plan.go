package router

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/debezium/column"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/debezium/transform"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/sink"
)

// keepBytes is the size up to which a Plan keeps its buffer. One large event must
// not occupy memory for ever.
const keepBytes = 1 << 20

// Plan makes records of one relation's rows.
type Plan struct {
	router *Router
	rel    *decoder.Relation
	table  string
	prefix string // of the row schema's name, with its dot

	fields                    []*field
	id, payload, route        int
	key                       int   // -1: Debezium 1.x finds none
	fallback                  int   // the column of a key that is NULL; -1: none
	timestamp, version        int   // -1: none
	millis                    int64 // units of the timestamp column in a millisecond
	partition                 int   // -1: none
	trace                     int   // the trace column in the relation; -1: none
	headers                   []target
	envelope                  []target
	primary                   []int // the primary key, in its order
	oldKey                    *kafkaconnect.Schema
	scratch, old              column.Scratch
	buf                       []byte
	list, oldValues           []kafkaconnect.Value
	made                      kafkaconnect.Value // the expanded payload, or the envelope
	eventID                   []byte
	expansionWarned, snapshot bool
	fronts                    [2]headerPrefix // of a row, and of one with another key
	work                      transform.Record
	unsure                    error // see Unsure
}

// target is where a field goes.
type target struct {
	name  string
	field int
}

// Compile makes the plan for a relation's rows. The columns are those that the WAL
// says; the catalog, which may be newer, says what their types are. The error is an
// *event.Reject, and tells what makes Debezium fail at every row of the table.
func (r *Router) Compile(rel *decoder.Relation, t Table) (*Plan, error) {
	f := &fields{router: r, rel: rel, table: t, name: t.Schema + "." + t.Name, omits: map[string]string{}, hides: map[string]bool{}}
	p := &Plan{router: r, rel: rel, table: f.name, prefix: r.schemaPrefix(t), key: -1, fallback: -1, timestamp: -1, version: -1, partition: -1, buf: []byte{}}
	p.scratch.Budget.Limit, p.old.Budget.Limit = r.opt.ExpandLimit, r.opt.ExpandLimit
	var err error
	for _, c := range []struct {
		into         *int
		name, option string
	}{
		// In the order in which Debezium looks for them.
		{&p.payload, r.opt.FieldEventPayload, "table.field.event.payload"},
		{&p.id, r.opt.FieldEventID, "table.field.event.id"},
		{&p.key, r.opt.FieldEventKey, "table.field.event.key"}, // "" only as Debezium 1.x
		{&p.route, r.opt.RouteByField, "route.by.field"},
	} {
		if c.name == "" {
			continue
		}
		if *c.into, err = f.need(c.name, c.option); err != nil {
			return nil, err
		}
	}
	if r.opt.Early {
		if err := p.compileFallback(f); err != nil {
			return nil, err
		}
	}
	if s := f.list[p.route].column.Schema; s.Type != kafkaconnect.String {
		return nil, p.unfit(r.opt.RouteByField, "its type cannot be used for the topic: Debezium does not convert it to a string",
			"choose a text column in route.by.field, or cast the column")
	}
	if err := p.compileTime(f); err != nil {
		return nil, err
	}
	if err := p.compilePlacements(f); err != nil {
		return nil, err
	}
	if err := p.compileKey(f); err != nil {
		return nil, err
	}
	p.fields = f.list
	p.trace = slices.IndexFunc(rel.Columns, func(c decoder.Column) bool { return c.Name == r.opt.TraceColumn })
	p.compileFront(t)
	if p.fronts[0].fate == Spoiled {
		return nil, &event.Reject{Table: p.table, Err: problem.New("a transform changes its rows: "+transform.Spoils, transform.Unspoil)}
	}
	if err := p.probe(); err != nil {
		return nil, err
	}
	return p, nil
}

// compileFallback finds the column that gives the key where table.field.event.key
// does not. It may be missing.
func (p *Plan) compileFallback(f *fields) error {
	at, ok, err := f.get(p.router.opt.FieldEventPayloadID)
	switch {
	case err != nil || !ok:
		return err
	case p.key < 0:
		p.key = at
	case at != p.key:
		p.fallback = at
	}
	return nil
}

// schemaPrefix begins the name of the row's schema: the topic that the rows would
// have without the router.
func (r *Router) schemaPrefix(t Table) string {
	return r.adjusted(r.opt.TableTopic(t.Schema, t.Name)) + "."
}

// TableTopic is where a table's changes would go without the router.
func (o *Options) TableTopic(schema, table string) string {
	parts := []string{o.TopicPrefix, schema, table}
	if o.NoSchema {
		parts = []string{o.TopicPrefix, table}
	}
	var b strings.Builder
	for _, c := range strings.Join(parts, cmp.Or(o.TopicDelimiter, ".")) {
		switch {
		case c < 0x80 && route.TopicByte(byte(c)):
			b.WriteRune(c)
		case c > 0xffff: // two characters of Java's
			b.WriteString("__")
		default:
			b.WriteByte('_')
		}
	}
	name := b.String()
	return name[:min(len(name), route.MaxTopic)]
}

func (p *Plan) unfit(column, text, hint string) error {
	return &event.Reject{Table: p.table, Column: column, Err: problem.New(text, hint)}
}

func (p *Plan) compileTime(f *fields) error {
	name := p.router.opt.FieldEventTimestamp
	if name == "" {
		return nil
	}
	at, err := f.need(name, "table.field.event.timestamp")
	if err != nil {
		return err
	}
	s := f.list[at].column.Schema
	switch s.Name {
	case "io.debezium.time.Timestamp":
		p.millis = 1
	case "io.debezium.time.MicroTimestamp":
		p.millis = 1000
	case "io.debezium.time.NanoTimestamp":
		p.millis = 1000_000
	}
	if p.millis == 0 || s.Type != kafkaconnect.Int64 {
		return p.unfit(name, "its type cannot be used for the record's timestamp",
			"choose a column of type timestamp (without time zone) and a time.precision.mode other than connect and isostring, or remove table.field.event.timestamp")
	}
	p.timestamp = at
	return nil
}

func (p *Plan) compilePlacements(f *fields) error {
	o := &p.router.opt
	if p.router.enveloped && o.FieldEventSchemaVersion != "" {
		at, err := f.need(o.FieldEventSchemaVersion, "table.field.event.schema.version")
		if err != nil {
			return err
		}
		if f.list[at].column.Schema.Type != kafkaconnect.Int32 {
			return p.unfit(o.FieldEventSchemaVersion, "its type cannot be used for a schema version", "use a column of type integer in table.field.event.schema.version")
		}
		p.version = at
	}
	var there []Placement
	for _, place := range p.router.placements {
		at, ok, err := f.get(place.Column)
		if err != nil {
			return err
		}
		if !ok {
			if o.MissingIgnored {
				continue
			}
			return f.missingAdditional(place.Column)
		}
		there = append(there, place)
		switch place.Place {
		case InHeader:
			p.headers = append(p.headers, target{place.Alias, at})
		case InEnvelope:
			p.envelope = append(p.envelope, target{place.Alias, at})
		case AsPartition:
			if f.list[at].column.Schema.Type != kafkaconnect.Int32 {
				return p.unfit(place.Column, "its type cannot be used for a partition", "the partition placement requires a column of type integer; smallint and bigint fail in Debezium too")
			}
			p.partition = at // the last one wins
		}
	}
	if name, twice := RepeatedField(there); twice {
		return p.unfit("", "the envelope would have two fields named "+name, "give one of them another alias in table.fields.additional.placement")
	}
	return nil
}

// chosenKey are the columns that message.key.columns names, in the order of its patterns.
func (f *fields) chosenKey() (names []string) {
	for _, re := range f.router.keys {
		for i := range f.rel.Columns {
			if name := f.rel.Columns[i].Name; re.MatchWhole(f.name + "." + name) {
				names = append(names, name)
			}
		}
	}
	return names
}

// compileKey prepares for updates that change the primary key.
func (p *Plan) compileKey(f *fields) error {
	r := &p.router.opt
	names := f.chosenKey()
	if len(names) == 0 {
		names = f.table.Key
	}
	if len(names) == 0 {
		for i := range p.rel.Columns {
			if info, err := f.info(i); err == nil && info.Key {
				names = append(names, p.rel.Columns[i].Name)
			}
		}
	}
	p.oldKey = &kafkaconnect.Schema{Type: kafkaconnect.Struct, Name: p.prefix + "Key"}
	for _, name := range names {
		name = r.FieldName(name)
		at, ok, err := f.find(f.column(name))
		if err != nil {
			return err
		}
		if !ok {
			continue
		}
		p.primary = append(p.primary, at)
		p.oldKey.Fields = append(p.oldKey.Fields, kafkaconnect.Field{Name: name, Schema: f.list[at].column.Schema})
	}
	p.oldValues = make([]kafkaconnect.Value, len(p.primary))
	return nil
}

// Relation is the description that the plan was made for. Another one needs
// another plan.
func (p *Plan) Relation() *decoder.Relation { return p.rel }

// EventID is the text of the id column of the row that was seen last.
func (p *Plan) EventID() []byte { return p.eventID }

// probe tries the converters on a value of each type that they will get: what they
// refuse, they refuse in every row.
func (p *Plan) probe() error {
	o := &p.router.opt
	changed := p.router.after != nil // what the converters get then is known with a row
	try := func(c kafkaconnect.Converter, converter string, at int) error {
		s := p.fields[at].column.Schema
		if r, ok := c.(kafkaconnect.Registered); ok {
			if err := r.Check(s); err != nil { // a trial would tell the registry
				return p.unfit(p.fields[at].column.Name, err.Error(), problem.HintOr(err, ""))
			}
			return nil
		}
		text, _, err := c.Convert(nil, s, sample(s))
		if err != nil {
			return p.unfit(p.fields[at].column.Name, err.Error(), problem.HintOr(err, "choose another "+converter))
		}
		if o.NoDebugText && isDebugText(text) {
			return p.unfit(p.fields[at].column.Name, "StringConverter writes it as Java's debug text, "+string(text)+", which no consumer can read",
				"choose another "+converter+"; or set debezium.reproduce_debug_text if consumers rely on it")
		}
		return nil
	}
	if p.key >= 0 && !changed {
		if err := try(o.Key, "key.converter", p.key); err != nil {
			return err
		}
	}
	if !changed && !p.router.enveloped && (p.router.expander == nil || p.fields[p.payload].column.Schema.Type != kafkaconnect.String) {
		if err := try(o.Value, "value.converter", p.payload); err != nil {
			return err
		}
	}
	if err := try(o.Header, "header.converter", p.id); err != nil {
		return err
	}
	for _, h := range p.headers {
		s := p.fields[h.field].column.Schema
		if _, _, err := o.Header.Convert(nil, s, sample(s)); err != nil && s.Optional {
			continue // it may always be NULL
		}
		if err := try(o.Header, "header.converter", h.field); err != nil {
			return err
		}
	}
	return nil
}

// isDebugText tells what Java prints of an object that has no text of its own.
func isDebugText(text []byte) bool {
	return bytes.HasPrefix(text, []byte("java.nio.HeapByteBuffer[")) || bytes.HasPrefix(text, []byte("Struct{"))
}

// sample is a value that fits a schema.
func sample(s *kafkaconnect.Schema) kafkaconnect.Value {
	v := kafkaconnect.Value{Valid: true}
	switch s.Type {
	case kafkaconnect.String:
		v.Bytes = []byte("x")
	case kafkaconnect.Bytes:
		v.Bytes = []byte{1}
	case kafkaconnect.Struct:
		for i := range s.Fields {
			v.List = append(v.List, sample(s.Fields[i].Schema))
		}
	}
	return v
}

// reset makes room for the next row.
func (p *Plan) reset(rec *sink.Record) {
	*rec = sink.Record{Headers: rec.Headers[:0], Partition: sink.ByKey, Tag: rec.Tag}
	if p.buf = p.buf[:0]; cap(p.buf) > keepBytes {
		p.buf = []byte{}
	}
	p.scratch.Reset()
	p.scratch.Snapshot = p.snapshot
	p.eventID = nil
}
