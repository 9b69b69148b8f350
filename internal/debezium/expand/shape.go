package expand

import (
	"encoding/binary"
	"errors"
	"strings"
	"unicode"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// maxShapes and maxShapeBytes bound the cache of schemas and signatures. It is emptied
// between documents, so one document can exceed them.
const (
	maxShapes     = 8192
	maxShapeBytes = 4 << 20
)

// The approximate memory of the cache's parts, without their names.
const (
	entryBytes = 64
	shapeBytes = 256
	fieldBytes = 32
)

// shape is a schema; two of the same content are the same pointer.
type shape struct {
	schema kafkaconnect.Schema
	id     uint64
	fields []*shape // of a struct
	elem   *shape   // of an array
	// derived estimates the bytes of a copy that shares nothing and names each field by its path.
	// Transforms and converters cache such copies.
	derived int
}

// cost is what a budget is charged for a payload's schema: one copy for the transforms and one
// for the converter.
func (s *shape) cost() int { return 2 * s.derived }

// shapes holds every shape made so far.
type shapes struct {
	known map[string]*shape
	key   []byte
	next  uint64
	held  int // bytes

	text, boolean, integer, long, double, bytes *shape

	empty *shape // an empty array with optional_string, which unlike list(text) yields to other arrays
}

func newShapes() *shapes {
	s := &shapes{}
	s.reset()
	return s
}

// reset forgets all shapes. Numbers go on, so an old shape equals no new one.
func (s *shapes) reset() {
	s.known, s.key, s.held = map[string]*shape{}, nil, 0
	scalar := func(t kafkaconnect.Type) *shape {
		return s.add(&shape{schema: kafkaconnect.Schema{Type: t, Optional: true}})
	}
	s.text, s.boolean, s.bytes = scalar(kafkaconnect.String), scalar(kafkaconnect.Boolean), scalar(kafkaconnect.Bytes)
	s.integer, s.long, s.double = scalar(kafkaconnect.Int32), scalar(kafkaconnect.Int64), scalar(kafkaconnect.Float64)
	s.empty = s.add(&shape{elem: s.text, schema: s.list(s.text).schema})
}

func (s *shapes) add(made *shape) *shape {
	s.next++
	made.id = s.next
	s.held += shapeBytes + fieldBytes*len(made.fields)
	return made
}

func (s *shapes) list(elem *shape) *shape {
	key := binary.AppendUvarint(append(s.key[:0], 'a'), elem.id)
	s.key = key
	if known := s.known[string(key)]; known != nil {
		return known
	}
	made := s.add(&shape{elem: elem, derived: elem.derived, schema: kafkaconnect.Schema{
		Type: kafkaconnect.Array, Optional: true, Elem: &elem.schema,
	}})
	s.known[string(key)] = made
	return made
}

func (s *shapes) structure(name string, optional bool, names []string, fields []*shape) *shape {
	tag := byte('r')
	if optional {
		tag = 'o'
	}
	key := binary.AppendUvarint(append(s.key[:0], tag), uint64(len(name)))
	key = append(key, name...)
	for i, f := range fields {
		key = binary.AppendUvarint(key, uint64(len(names[i])))
		key = append(key, names[i]...)
		key = binary.AppendUvarint(key, f.id)
	}
	s.key = key
	if known := s.known[string(key)]; known != nil {
		return known
	}
	made := &shape{fields: fields, schema: kafkaconnect.Schema{
		Type: kafkaconnect.Struct, Optional: optional, Name: name, Fields: make([]kafkaconnect.Field, len(fields)),
	}}
	for i, f := range fields {
		made.schema.Fields[i] = kafkaconnect.Field{Name: names[i], Schema: &f.schema}
		made.derived += fieldBytes + len(name) + len(names[i]) + f.derived
	}
	s.known[string(key)] = s.add(made)
	s.held += 2 * len(key) // the names are in the key and in the schema
	return made
}

// inference builds the shape of a document.
type inference struct {
	*shapes
	nullBytes   bool // a null is an optional BYTES
	emptyString bool // an empty array is one of optional STRING
	nullPrefix  bool // a name below none begins with null

	merging   Merging // of the current pass over the document
	narrowed  bool    // MergeMembers has chosen one of several shapes for a member
	reordered bool    // the order of merged members depends on the order in which the elements are taken
	// oneMustFit makes MergeNested fail unless one element's shape fits the others, as every run of Debezium does.
	oneMustFit bool

	budget  kafkaconnect.Budget
	longest int // path in this document, in bytes
}

// errNameless is Connect's refusal of a field with an empty name.
var errNameless = errors.New("a member has an empty name")

// of returns the shape of n, or nil when it is to be dropped. key names the
// struct; it is empty within arrays of arrays.
func (f *inference) of(key string, n *node) (*shape, error) {
	switch n.kind {
	case text:
		return f.text, nil
	case boolean:
		return f.boolean, nil
	case integer:
		return f.integer, nil
	case long:
		return f.long, nil
	case double, big:
		return f.double, nil
	case array:
		if len(n.nodes) == 0 {
			return f.emptyArray(), nil
		}
		elem, err := f.element(key, n)
		if err != nil {
			return nil, err
		}
		return f.list(elem), nil
	case object:
		return f.object(key, n)
	}
	if f.nullBytes {
		return f.bytes, nil
	}
	return nil, nil
}

// emptyArray returns the shape of an empty array, or nil if it is dropped.
func (f *inference) emptyArray() *shape {
	switch {
	case !f.emptyString:
		return nil
	case f.merging == MergeNested || f.merging == MergeAll:
		return f.empty
	}
	return f.list(f.text)
}

func (f *inference) object(key string, n *node) (*shape, error) {
	f.longest = max(f.longest, len(key))
	if err := f.budget.Spend(len(key)); err != nil {
		return nil, err
	}
	names, fields := make([]string, 0, len(n.names)), make([]*shape, 0, len(n.names))
	prefix := ""
	switch {
	case !blank(key):
		prefix = key + "."
	case f.nullPrefix:
		prefix = "null."
	}
	for i := range n.names {
		name := string(n.names[i])
		// The name of a struct has those of all above it.
		f.longest = max(f.longest, len(prefix)+len(name))
		if err := f.budget.Spend((len(prefix) + len(name)) / 2); err != nil {
			return nil, err
		}
		field, err := f.of(prefix+name, &n.nodes[i])
		if err != nil {
			return nil, err
		}
		if field == nil {
			continue
		}
		if name == "" {
			return nil, errNameless
		}
		names, fields = append(names, name), append(fields, field)
	}
	return f.structure(key, true, names, fields), nil
}

// blank is Java's String.isBlank.
func blank(s string) bool {
	return strings.TrimFunc(s, func(r rune) bool {
		switch r {
		case '\u00a0', '\u2007', '\u202f', '\u0085':
			return false
		}
		return unicode.IsSpace(r) || r >= 0x1c && r <= 0x1f
	}) == ""
}
