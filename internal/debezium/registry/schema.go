package registry

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// node is a part of an Avro schema.
type node struct {
	kind        string // as Avro writes it
	name, space string // of a record
	fields      []member
	items       *node   // of an array or a map
	union       []*node // of a union
	props       []byte  // members after its own, each with a comma before it

	from []kafkaconnect.Field // of a record that a builder has made
}

type member struct {
	name     string
	schema   *node
	standard []byte // the default as JSON; nil: none
}

const namespace = "io.confluent.connect.avro"

// builder makes the schema of one Connect schema, as Java's AvroData does.
type builder struct {
	opt     *dialect
	numbers map[*kafkaconnect.Schema]int
	known   map[string]int   // the numbers by what is in a schema
	made    map[int]*node    // of structs that are not optional, by number
	records map[string]*node // by the Connect name of a struct
	unnamed int
}

var errMixed = errors.New("elements of different types have no Avro schema")

// avroOf makes the whole schema.
func avroOf(s *kafkaconnect.Schema, opt *dialect) (*node, error) {
	b := builder{
		opt: opt, numbers: map[*kafkaconnect.Schema]int{}, known: map[string]int{}, made: map[int]*node{}, records: map[string]*node{},
	}
	return b.schema(s)
}

func (b *builder) schema(s *kafkaconnect.Schema) (*node, error) {
	if s == nil || s.Elems != nil {
		return nil, errMixed
	}
	if !s.Optional && s.Type == kafkaconnect.Struct {
		if n := b.made[b.number(s)]; n != nil {
			return n, nil
		}
	}
	if s.Type == kafkaconnect.Struct && s.Optional {
		plain := *s
		plain.Optional = false
		record, err := b.again(&plain)
		if err != nil {
			return nil, err
		}
		return &node{kind: "union", union: []*node{{kind: "null"}, record}}, nil
	}
	n, err := b.base(s)
	if err != nil {
		return nil, err
	}
	if err := b.properties(n, s); err != nil {
		return nil, err
	}
	if !s.Optional {
		if s.Type == kafkaconnect.Struct {
			b.made[b.number(s)] = n
		}
		return n, nil
	}
	return optional(s, n), nil
}

// number is the same for equal schemas.
func (b *builder) number(s *kafkaconnect.Schema) int {
	if s == nil || b.numbers[s] > 0 {
		return b.numbers[s]
	}
	key := fmt.Appendf(nil, "%d %t %q %q %q %d %d", s.Type, s.Optional, s.Name, s.Doc, s.Parameters, b.number(s.Key), b.number(s.Elem))
	if s.Version != nil {
		key = fmt.Appendf(key, " version %d", *s.Version)
	}
	if s.Default != nil {
		key = fmt.Appendf(key, " default %v", *s.Default)
	}
	for _, f := range s.Fields {
		key = fmt.Appendf(key, " %q %d", f.Name, b.number(f.Schema))
	}
	n := b.known[string(key)]
	if n == 0 {
		n = len(b.known) + 1
		b.known[string(key)] = n
	}
	b.numbers[s] = n
	return n
}

func optional(s *kafkaconnect.Schema, n *node) *node {
	if hasDefault(s) {
		return &node{kind: "union", union: []*node{n, {kind: "null"}}}
	}
	return &node{kind: "union", union: []*node{{kind: "null"}, n}}
}

func hasDefault(s *kafkaconnect.Schema) bool { return s.Default != nil && s.Default.Valid }

// again is schema, but for a name that was seen before it is that record.
func (b *builder) again(s *kafkaconnect.Schema) (*node, error) {
	if s != nil && s.Name != "" {
		if n := b.records[s.Name]; n != nil {
			if !slices.EqualFunc(n.from, s.Fields, b.isSameField) {
				return nil, fmt.Errorf("two objects with different members have the name %s", n.fullName())
			}
			if s.Optional {
				return optional(s, n), nil
			}
			return n, nil
		}
	}
	return b.schema(s)
}

func (b *builder) isSameField(x, y kafkaconnect.Field) bool {
	return x.Name == y.Name && b.number(x.Schema) == b.number(y.Schema)
}

func (b *builder) base(s *kafkaconnect.Schema) (*node, error) {
	switch s.Type {
	default:
		return &node{kind: avroKind(s)}, nil
	case kafkaconnect.Bytes:
		return b.bytes(s)
	case kafkaconnect.Array:
		items, err := b.again(s.Elem)
		return &node{kind: "array", items: items}, err
	case kafkaconnect.Map:
		return b.table(s)
	case kafkaconnect.Struct:
		n := &node{kind: "record", from: s.Fields}
		if b.named(n, s); s.Name != "" {
			b.records[s.Name] = n
		}
		if err := b.opt.checkName(n.name); err != nil {
			return nil, err
		}
		return n, b.members(n, s.Fields)
	}
}

// named gives the record of a struct its name.
func (b *builder) named(n *node, s *kafkaconnect.Schema) {
	if s.Name != "" {
		n.space, n.name = b.split(s.Name)
		return
	}
	b.unnamed++
	n.space, n.name = cmp.Or(b.opt.space, namespace), "ConnectDefault"
	if b.unnamed > 1 {
		n.name += strconv.Itoa(b.unnamed)
	}
}

func (b *builder) bytes(s *kafkaconnect.Schema) (*node, error) {
	n := &node{kind: "bytes"}
	if s.Name != kafkaconnect.NameDecimal {
		return n, nil
	}
	scale, precision, err := decimal(s)
	n.props = fmt.Appendf(nil, `,"scale":%d,"precision":%d`, scale, precision)
	return n, err
}

func decimal(s *kafkaconnect.Schema) (scale, precision int, err error) {
	text, _ := s.Parameter("scale")
	if scale, err = strconv.Atoi(text); err != nil {
		return 0, 0, fmt.Errorf("invalid decimal scale %q", text)
	}
	precision = 64
	if text, ok := s.Parameter("connect.decimal.precision"); ok {
		if precision, err = strconv.Atoi(text); err != nil {
			return 0, 0, fmt.Errorf("invalid decimal precision %q", text)
		}
	}
	return scale, precision, nil
}

// table is a map; only those with strings for keys are one in Avro.
func (b *builder) table(s *kafkaconnect.Schema) (*node, error) {
	if s.Key == nil {
		return nil, errMixed
	}
	if b.opt.plainMap(s) {
		items, err := b.again(s.Elem)
		return &node{kind: "map", items: items}, err
	}
	entry := &node{kind: "record", space: cmp.Or(b.opt.space, namespace), name: "MapEntry"}
	if s.Name != "" {
		entry.space, entry.name = b.split(s.Name)
		entry.props = []byte(`,"connect.internal.type":"MapEntry"`)
	}
	err := b.members(entry, []kafkaconnect.Field{{Name: "key", Schema: s.Key}, {Name: "value", Schema: s.Elem}})
	return &node{kind: "array", items: entry}, err
}

func (b *builder) members(n *node, fields []kafkaconnect.Field) error {
	for _, f := range fields {
		m := member{name: b.opt.clean(f.Name)}
		if err := b.opt.checkName(m.name); err != nil {
			return err
		}
		var err error
		if m.schema, err = b.schema(f.Schema); err != nil {
			return err
		}
		switch {
		case hasDefault(f.Schema):
			if m.standard, err = b.opt.standard(nil, f.Schema, *f.Schema.Default, true); err != nil {
				return err
			}
		case f.Schema.Optional:
			m.standard = []byte("null")
		}
		n.fields = append(n.fields, m)
	}
	return nil
}

// avroLogicalTypes are Avro's names for Connect's logical types.
var avroLogicalTypes = map[string]string{
	kafkaconnect.NameDecimal:   "decimal",
	kafkaconnect.NameDate:      "date",
	kafkaconnect.NameTime:      "time-millis",
	kafkaconnect.NameTimestamp: "timestamp-millis",
}

// appendParameters appends a schema's parameters as a JSON object.
func appendParameters(dst []byte, list []kafkaconnect.Parameter) []byte {
	dst = append(dst, '{')
	for i, p := range list {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = kafkaconnect.QuoteChars(append(kafkaconnect.QuoteChars(dst, p.Name), ':'), p.Value)
	}
	return append(dst, '}')
}

// properties adds what Avro itself has no place for.
func (b *builder) properties(n *node, s *kafkaconnect.Schema) error {
	p := n.props
	if b.opt.metadata {
		if s.Doc != "" {
			p = kafkaconnect.QuoteChars(append(p, `,"connect.doc":`...), s.Doc)
		}
		if s.Version != nil {
			p = fmt.Appendf(p, `,"connect.version":%d`, *s.Version)
		}
		if len(s.Parameters) > 0 {
			p = appendParameters(append(p, `,"connect.parameters":`...), s.Parameters)
		}
		if hasDefault(s) {
			var err error
			if p, err = b.opt.standard(append(p, `,"connect.default":`...), s, *s.Default, false); err != nil {
				return err
			}
		}
		if s.Name != "" {
			p = kafkaconnect.QuoteChars(append(p, `,"connect.name":`...), s.Name)
		}
		switch s.Type {
		case kafkaconnect.Int8:
			p = append(p, `,"connect.type":"int8"`...)
		case kafkaconnect.Int16:
			p = append(p, `,"connect.type":"int16"`...)
		}
	}
	if logical := avroLogicalTypes[s.Name]; logical != "" {
		p = fmt.Appendf(p, `,"logicalType":%q`, logical)
	}
	n.props = p
	return nil
}

func (b *builder) split(name string) (space, last string) {
	parts := strings.Split(strings.TrimRight(name, "."), ".")
	for i := range parts {
		parts[i] = b.opt.clean(parts[i])
	}
	return strings.Join(parts[:len(parts)-1], "."), parts[len(parts)-1]
}

func validName(name string) error {
	for i, c := range name {
		if c != '_' && (c < 'A' || c > 'Z') && (c < 'a' || c > 'z') && (i == 0 || c < '0' || c > '9') {
			return fmt.Errorf("illegal character in the name %q: Avro allows only letters, digits and _", name)
		}
	}
	if name == "" {
		return errors.New("a name is empty, which Avro does not accept")
	}
	return nil
}

// printer writes a schema as Avro's Schema.toString.
type printer struct {
	buf   []byte
	seen  map[string]*node // by full name
	space string
}

func (n *node) String() string {
	p := printer{seen: map[string]*node{}}
	p.print(n)
	return string(p.buf)
}

func (n *node) fullName() string {
	if n.space == "" {
		return n.name
	}
	return n.space + "." + n.name
}

func (p *printer) print(n *node) {
	switch n.kind {
	case "union":
		for i, branch := range n.union {
			p.buf = append(p.buf, "[,"[min(i, 1)])
			p.print(branch)
		}
		p.buf = append(p.buf, ']')
		return
	case "record":
		p.record(n)
		return
	case "array":
		p.buf = append(p.buf, `{"type":"array","items":`...)
		p.print(n.items)
	case "map":
		p.buf = append(p.buf, `{"type":"map","values":`...)
		p.print(n.items)
	default:
		if len(n.props) == 0 {
			p.buf = kafkaconnect.QuoteChars(p.buf, n.kind)
			return
		}
		p.buf = kafkaconnect.QuoteChars(append(p.buf, `{"type":`...), n.kind)
	}
	p.buf = append(append(p.buf, n.props...), '}')
}

func (p *printer) record(n *node) {
	if p.seen[n.fullName()] == n {
		if n.space == p.space {
			p.buf = kafkaconnect.QuoteChars(p.buf, n.name)
		} else {
			p.buf = kafkaconnect.QuoteChars(p.buf, n.fullName())
		}
		return
	}
	p.seen[n.fullName()] = n
	p.buf = kafkaconnect.QuoteChars(append(p.buf, `{"type":"record","name":`...), n.name)
	if n.space != p.space {
		p.buf = kafkaconnect.QuoteChars(append(p.buf, `,"namespace":`...), n.space)
	}
	outer := p.space
	p.space = n.space
	p.buf = append(p.buf, `,"fields":[`...)
	for i, f := range n.fields {
		if i > 0 {
			p.buf = append(p.buf, ',')
		}
		p.buf = kafkaconnect.QuoteChars(append(p.buf, `{"name":`...), f.name)
		p.buf = append(p.buf, `,"type":`...)
		p.print(f.schema)
		if f.standard != nil {
			p.buf = append(append(p.buf, `,"default":`...), f.standard...)
		}
		p.buf = append(p.buf, '}')
	}
	p.space = outer
	p.buf = append(append(append(p.buf, ']'), n.props...), '}')
}
