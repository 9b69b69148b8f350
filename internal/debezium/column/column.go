package column

import (
	"errors"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// Modes are the connector's options that decide about values, by their names
// there; an empty one is the default.
type Modes struct {
	Binary          string // binary.handling.mode
	Decimal         string // decimal.handling.mode
	Time            string // time.precision.mode
	HStore          string // hstore.handling.mode
	Interval        string // interval.handling.mode
	MoneyDigits     int    // money.fraction.digits; default 2 is set by the reader of the configuration
	IncludeUnknown  bool   // include.unknown.datatypes
	Failure         string // event.converting.failure.handling.mode: warn, fail, skip
	JavaVersion     int    // of Debezium's JVM, as in kafkaconnect.Options
	ShortTime       bool   // timestamptz without zeros at the end of the fraction, as up to Debezium 2.1.2
	WholeLiterals   bool   // a default may have apostrophes and line breaks, as from 3.7
	ExactTimeArrays bool   // times in arrays are converted like single ones, as from 3.7.1
	StringArrays    bool   // arrays of text have defaults, and arrays of enums optional elements, as from 3.8
}

// Info is what the catalog says about a column.
type Info struct {
	Name       string
	TypeOID    uint32 // pg_attribute.atttypid, as the Relation message has it
	TypeMod    int32
	NotNull    bool // of the column, or of its domain
	Key        bool // part of the primary key
	KeyPlace   int  // place in the primary key, from 1; 0: not known, or no part of it
	HasDefault bool
	Default    string // pg_get_expr of the default; empty when there is none
	// ExpressionOID is the row in pg_attrdef of a generated column's expression, which Debezium takes for a default.
	ExpressionOID uint32
	Type          TypeInfo
	// WhenNullable has the facts from before SET NOT NULL, if that may have run while this process did.
	WhenNullable *Info
}

// TypeInfo is what the catalog says about a type; Base is set for a domain, Elem
// for an array.
type TypeInfo struct {
	OID    uint32
	Schema string
	Name   string   // pg_type.typname
	Kind   byte     // pg_type.typtype: b, c, d, e, m, p, r
	TypMod int32    // of a domain's base
	Labels []string // of an enum, in their order
	Base   *TypeInfo
	Elem   *TypeInfo
}

// IsBytes reports whether a column is a bytea, or a domain over it.
func IsBytes(c Info) bool { return c.Type.root().OID == oidBytea }

// root is the type under any number of domains.
func (t *TypeInfo) root() *TypeInfo {
	for t.Base != nil {
		t = t.Base
	}
	return t
}

// Column makes Connect values of one column's text, for one goroutine at a time.
type Column struct {
	Name   string
	Schema *kafkaconnect.Schema

	typeName string
	codec    *codec
	optional bool
	failure  failureMode
	null     kafkaconnect.Value // what Debezium has in place of null
	// snapshotOnly: a type that Debezium reads in snapshots but not in the stream.
	snapshotOnly bool
}

// New prepares a column. It returns nil when Debezium leaves the column out of
// its events; rows then have no such field.
func New(info Info, m Modes) (*Column, error) {
	p, err := m.parse()
	if err != nil {
		return nil, err
	}
	root := info.Type.root()
	b := builder{modes: p, size: sizeOf(&info.Type, info.TypeMod), java: m.JavaVersion}
	codec, err := b.build(root)
	if err != nil {
		q := asProblem(err)
		return nil, &Error{Column: info.Name, Type: info.Type.Name, Problem: q.text, hint: q.hint}
	}
	if codec == nil {
		return nil, nil
	}
	c := &Column{
		Name: info.Name, Schema: codec.schema, typeName: info.Type.Name, codec: codec,
		optional: !info.NotNull, failure: p.failure,
		snapshotOnly: root.OID == oidName && !p.unknown,
	}
	// Debezium's builder of Geometry is optional from the start.
	c.Schema.Optional = c.Schema.Optional || c.optional
	if info.HasDefault {
		c.Schema.Default = b.literal(codec, &info)
	}
	if !c.optional {
		c.null = codec.zero
		if c.Schema.Default != nil {
			c.null = *c.Schema.Default
		}
	}
	return c, nil
}

// Value converts what pgoutput sends for the column: its text, or null. The value
// points into text or into s, and is valid until one of them changes. An error is
// an *Error or kafkaconnect.ErrTooLarge; what Debezium drops instead is null and in s.Lost.
func (c *Column) Value(s *Scratch, text []byte, null bool) (kafkaconnect.Value, error) {
	if null || c.snapshotOnly && !s.Snapshot {
		return c.null, nil
	}
	v, err := c.codec.convert(c.codec, s, text)
	if err != nil {
		return kafkaconnect.Value{}, c.lose(s, err)
	}
	return v, nil
}

// Verbatim says that the value of any text is a string of the same bytes, so that a
// caller can do without Value.
func (c *Column) Verbatim() bool { return c.codec.verbatim && !c.snapshotOnly }

// lose decides about a value that could not be converted.
func (c *Column) lose(s *Scratch, err error) error {
	if errors.Is(err, kafkaconnect.ErrTooLarge) {
		return err
	}
	p := asProblem(err)
	e := &Error{Column: c.Name, Type: c.typeName, Problem: p.text, hint: p.hint}
	switch {
	case p.class == classUnexpected && c.optional:
	case p.class == classFatal, p.class == classRefused, c.failure == failureFail:
		return e
	case !c.optional && c.Schema.Default == nil:
		return e // the row is not valid without it, in any mode
	}
	s.Lost = append(s.Lost, e)
	return nil
}
