package registry

import (
	_ "embed"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// wrappers is the schema of a value that is no struct, as the converter registers it:
// Google's file, with the messages in their order.
//
//go:embed wrappers.proto
var wrappers string

// message is one of Protobuf, of a struct.
type message struct {
	name   string
	fields []string // as they are written
	nested []*message
}

// protoFile is one that is being made.
type protoFile struct {
	imports  []string // in the order of their first use
	optional bool     // optional.for.nullables
}

// protoOf makes the schema of a Connect schema, and the path of its message.
func (d *dialect) protoOf(s *kafkaconnect.Schema) (text, path string, err error) {
	if s.Type != kafkaconnect.Struct {
		name, err := wrapper(s)
		return wrappers, "google.protobuf." + name, err
	}
	path = s.Name
	if path == "" {
		path = "ConnectDefault1"
	}
	space, name := "", path
	if i := strings.LastIndexByte(path, '.'); i >= 0 {
		space, name = path[:i], path[i+1:]
	}
	f := &protoFile{optional: d.optional}
	m, err := f.message(name, s)
	if err != nil {
		return "", "", err
	}
	text = "syntax = \"proto3\";\n"
	if space != "" {
		text += "package " + space + ";\n"
	}
	for i, name := range f.imports {
		if i == 0 {
			text += "\n"
		}
		text += "import \"" + name + "\";\n"
	}
	return text + "\n" + m.String(), path, nil
}

// wrapper names Google's message for a value of its own.
func wrapper(s *kafkaconnect.Schema) (string, error) {
	if logicalTypes[s.Name].name != "" {
		return "", fmt.Errorf("%s is not supported in Protobuf outside a struct", s.Name)
	}
	switch s.Type {
	case kafkaconnect.Int8, kafkaconnect.Int16, kafkaconnect.Int32:
		return "Int32Value", nil
	case kafkaconnect.Int64:
		return "Int64Value", nil
	case kafkaconnect.Float32:
		return "FloatValue", nil
	case kafkaconnect.Float64:
		return "DoubleValue", nil
	case kafkaconnect.Boolean:
		return "BoolValue", nil
	case kafkaconnect.String:
		return "StringValue", nil
	case kafkaconnect.Bytes:
		return "BytesValue", nil
	}
	return "", fmt.Errorf("a value of type %s is not supported in Protobuf", kindName(s.Type))
}

// logicalTypes are the messages of Google's and Confluent's for them, with their files.
var logicalTypes = map[string]struct{ name, file string }{
	kafkaconnect.NameDecimal:   {"confluent.type.Decimal", "confluent/type/decimal.proto"},
	kafkaconnect.NameDate:      {"google.type.Date", "google/type/date.proto"},
	kafkaconnect.NameTime:      {"google.type.TimeOfDay", "google/type/timeofday.proto"},
	kafkaconnect.NameTimestamp: {"google.protobuf.Timestamp", "google/protobuf/timestamp.proto"},
}

func (p *protoFile) message(name string, s *kafkaconnect.Schema) (*message, error) {
	if err := validName(name); err != nil {
		return nil, err
	}
	m := &message{name: name}
	for i, f := range s.Fields {
		if err := validName(f.Name); err != nil {
			return nil, err
		}
		label, of := "", f.Schema
		if of.Type == kafkaconnect.Array {
			label, of = "repeated ", of.Elem
		} else if p.optional && of.Optional {
			label = "optional "
		}
		kind, options, err := p.kind(m, f.Name, of)
		if err != nil {
			return nil, inField(f.Name, err)
		}
		m.fields = append(m.fields, fmt.Sprintf("%s%s %s = %d%s;\n", label, kind, f.Name, i+1, options))
	}
	return m, nil
}

// kind names the type of a field. One of its own is nested in the message.
func (p *protoFile) kind(m *message, field string, s *kafkaconnect.Schema) (kind, options string, err error) {
	if s == nil {
		return "", "", errMixed
	}
	if logical := logicalTypes[s.Name]; logical.name != "" {
		if !slices.Contains(p.imports, logical.file) {
			p.imports = append(p.imports, logical.file)
		}
		return logical.name, decimalOptions(s), nil
	}
	switch s.Type {
	case kafkaconnect.Int8, kafkaconnect.Int16:
		const meta = " [(confluent.field_meta) = {\n  params: [\n    {\n      key: \"connect.type\",\n      value: %q\n    }\n  ]\n}]"
		return "int32", fmt.Sprintf(meta, kindName(s.Type)), nil
	case kafkaconnect.Boolean:
		return "bool", "", nil
	case kafkaconnect.Float32:
		return "float", "", nil
	case kafkaconnect.Float64:
		return "double", "", nil
	case kafkaconnect.Int32, kafkaconnect.Int64, kafkaconnect.String, kafkaconnect.Bytes:
		return kindName(s.Type), "", nil
	case kafkaconnect.Struct:
		if s.Name == "" {
			break
		}
		name := s.Name[strings.LastIndexByte(s.Name, '.')+1:]
		if name == field {
			name += "Message"
		}
		if !slices.ContainsFunc(m.nested, func(n *message) bool { return n.name == name }) {
			inner, err := p.message(name, s)
			if err != nil {
				return "", "", err
			}
			m.nested = append(m.nested, inner)
		}
		return name, "", nil
	}
	return "", "", fmt.Errorf("a %s in this place is not supported in Protobuf", kindName(s.Type))
}

// decimalOptions say how large a decimal can be, where the schema tells.
func decimalOptions(s *kafkaconnect.Schema) string {
	var list []string
	for _, name := range []string{"precision", "scale"} {
		for _, p := range s.Parameters {
			if s.Name == kafkaconnect.NameDecimal && (p.Name == name || p.Name == "connect.decimal."+name) {
				list = append(list, fmt.Sprintf("    {\n      value: %q,\n      key: %q\n    }", p.Value, name))
			}
		}
	}
	if list == nil {
		return ""
	}
	return " [(confluent.field_meta) = {\n  params: [\n" + strings.Join(list, ",\n") + "\n  ]\n}]"
}

// String writes the message as the converter does, where the blank line in front of a
// nested message's own ones is indented.
func (m *message) String() string {
	var b strings.Builder
	m.print(&b, "")
	return b.String()
}

func (m *message) print(b *strings.Builder, indent string) {
	b.WriteString(indent + "message " + m.name + " {\n")
	for _, f := range m.fields {
		if b.Len() > maxSchema {
			return // the converter refuses it
		}
		for line := range strings.Lines(f) {
			b.WriteString(indent + "  " + line)
		}
	}
	for i, n := range m.nested {
		if i == 0 {
			b.WriteString(indent + "\n")
		}
		n.print(b, indent+"  ")
	}
	b.WriteString(indent + "}\n")
}

// proto appends a message: of a struct its fields, of anything else the one field of
// its wrapper.
func (d *dialect) proto(dst []byte, s *kafkaconnect.Schema, v kafkaconnect.Value) ([]byte, error) {
	if s.Type != kafkaconnect.Struct {
		return d.protoField(dst, 1, s, v, inPlace)
	}
	if v.Text {
		return dst, errors.New("a string where a struct is expected")
	}
	var err error
	for i, f := range s.Fields {
		if dst, err = d.protoField(dst, uint64(i+1), f.Schema, d.get(f.Schema, v.List[i]), d.place(f.Schema)); err != nil {
			return dst, inField(f.Name, err)
		}
	}
	return dst, nil
}

// The wire types of Protobuf.
const (
	wireVarint = iota
	wireFixed64
	wireLength
	_
	_
	wireFixed32
)

// protoPlace is where a value of Protobuf stands: in a field that is left out when it has the
// value that a reader takes it to have anyway, in one that is only left out for null, or in
// an array.
type protoPlace uint8

const (
	inPlace protoPlace = iota
	inOptional
	inArray
)

func (d *dialect) place(s *kafkaconnect.Schema) protoPlace {
	if d.optional && s.Optional {
		return inOptional
	}
	return inPlace
}

func (d *dialect) protoField(dst []byte, number uint64, s *kafkaconnect.Schema, v kafkaconnect.Value, place protoPlace) ([]byte, error) {
	if !v.Valid {
		if !s.Optional || place == inArray {
			return dst, errors.New("the Protobuf format does not allow null here")
		}
		return dst, nil
	}
	tag := func(wire uint64) []byte { return binary.AppendUvarint(dst, number<<3|wire) }
	if s.Name != "" && logicalTypes[s.Name].name != "" {
		dst = tag(wireLength)
		return delimit(protoLogical(dst, s, v), len(dst)), nil
	}
	switch s.Type {
	case kafkaconnect.Array:
		return d.protoArray(dst, number, s, v)
	case kafkaconnect.Struct:
		dst = tag(wireLength)
		out, err := d.proto(dst, s, v)
		return delimit(out, len(dst)), err
	case kafkaconnect.String, kafkaconnect.Bytes:
		if len(v.Bytes) == 0 && place == inPlace {
			return dst, nil
		}
		b := v.Bytes
		if s.Type == kafkaconnect.String {
			b = javaText(b)
		}
		return append(binary.AppendUvarint(tag(wireLength), uint64(len(b))), b...), nil
	}
	var room [binary.MaxVarintLen64]byte
	scalar, wire := protoScalar(room[:0], s, v)
	if place == inPlace && !slices.ContainsFunc(scalar, func(b byte) bool { return b != 0 }) {
		return dst, nil
	}
	return append(tag(wire), scalar...), nil
}

// delimit inserts the length of what dst has from start on in front of it.
func delimit(dst []byte, start int) []byte {
	var room [binary.MaxVarintLen64]byte
	length := binary.AppendUvarint(room[:0], uint64(len(dst)-start))
	dst = append(dst, length...)
	copy(dst[start+len(length):], dst[start:])
	copy(dst[start:], length)
	return dst
}

func protoScalar(dst []byte, s *kafkaconnect.Schema, v kafkaconnect.Value) (out []byte, wire uint64) {
	switch s.Type {
	case kafkaconnect.Float32:
		return appendFloat(dst, v.Float), wireFixed32
	case kafkaconnect.Float64:
		return appendDouble(dst, v.Float), wireFixed64
	}
	return binary.AppendUvarint(dst, uint64(v.Int)), wireVarint
}

// protoArray packs numbers into one field.
func (d *dialect) protoArray(dst []byte, number uint64, s *kafkaconnect.Schema, v kafkaconnect.Value) ([]byte, error) {
	if t := s.Elem.Type; t == kafkaconnect.Struct || t == kafkaconnect.String || t == kafkaconnect.Bytes || logicalTypes[s.Elem.Name].name != "" {
		var err error
		for _, e := range v.List {
			if dst, err = d.protoField(dst, number, s.Elem, e, inArray); err != nil {
				return dst, err
			}
		}
		return dst, nil
	}
	if len(v.List) == 0 {
		return dst, nil
	}
	dst = binary.AppendUvarint(dst, number<<3|wireLength)
	start := len(dst)
	for _, e := range v.List {
		if !e.Valid {
			return dst, errors.New("the Protobuf format does not allow null in an array")
		}
		dst, _ = protoScalar(dst, s.Elem, e)
	}
	return delimit(dst, start), nil
}
