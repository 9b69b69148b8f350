package registry

import (
	"encoding/binary"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// declaredMessage is a message of a .proto file. The file itself is one too, and has the name of its package.
type declaredMessage struct {
	name   string
	outer  *declaredMessage
	nested []*declaredMessage
	fields []declaredField
}

// declaredField is a field of a declaredMessage.
type declaredField struct {
	name, kind, number string
	repeated           bool
}

// tokens matches the tokens of a .proto file, as far as blocks and fields have to be told apart.
var tokens = regexp.MustCompile(`(?s)//[^\n]*|/\*.*?\*/|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|[\w.]+|\S`)

// parseProto reads the messages of a file and their fields.
func parseProto(text string) *declaredMessage {
	file := &declaredMessage{}
	stack := []*declaredMessage{file} // nil: a block of another kind
	list := slices.DeleteFunc(tokens.FindAllString(text, -1), func(t string) bool { return strings.HasPrefix(t, "//") || strings.HasPrefix(t, "/*") })
	token := func(i int) string {
		if i < 0 || i >= len(list) {
			return ""
		}
		return list[i]
	}
	for i, t := range list {
		switch current := stack[len(stack)-1]; {
		case t == "{" && token(i-2) == "message" && current != nil:
			m := &declaredMessage{name: token(i - 1), outer: current}
			current.nested = append(current.nested, m)
			stack = append(stack, m)
		case t == "{" && token(i-2) == "oneof":
			stack = append(stack, current)
		case t == "{":
			stack = append(stack, nil)
		case t == "}" && len(stack) > 1:
			stack = stack[:len(stack)-1]
		case t == "package" && current == file:
			file.name = token(i + 1)
		case t == "=" && current != nil && !slices.Contains([]string{"option", "[", ","}, token(i-2)):
			field := declaredField{name: token(i - 1), kind: token(i - 2), number: token(i + 1), repeated: token(i-3) == "repeated"}
			current.fields = append(current.fields, field)
		}
	}
	return file
}

// indexOf returns the position of a nested message, or -1.
func (m *declaredMessage) indexOf(name string) int {
	return slices.IndexFunc(m.nested, func(n *declaredMessage) bool { return n.name == name })
}

// locate returns the message of a file with which a consumer reads a value of the path, and its positions. As in Java,
// that is the first message if the file lacks the path. It is nil if the file has no message.
func (m *declaredMessage) locate(path string) (found *declaredMessage, places []int64) {
	found = m
	for part := range strings.SplitSeq(path, ".") {
		i := found.indexOf(part)
		if i >= 0 {
			places = append(places, int64(i))
			found = found.nested[i]
		}
	}
	switch {
	case len(m.nested) == 0:
		return nil, []int64{0}
	case len(places) == 0:
		return m.nested[0], []int64{0}
	}
	return found, places
}

// indexes returns the bytes that say where in a file the message of a path is.
func indexes(text, path string) []byte {
	_, places := parseProto(text).locate(path)
	if slices.Equal(places, []int64{0}) {
		return []byte{0}
	}
	out := binary.AppendVarint(nil, int64(len(places)))
	for _, p := range places {
		out = binary.AppendVarint(out, p)
	}
	return out
}

// resolve returns the message that a field's type names, or nil if the file has none.
func (m *declaredMessage) resolve(kind string) *declaredMessage {
	if m.outer == nil {
		kind = strings.TrimPrefix(strings.TrimPrefix(kind, "."), m.name+".")
	}
	found := m
	for part := range strings.SplitSeq(kind, ".") {
		i := found.indexOf(part)
		if i < 0 && m.outer == nil {
			return nil
		}
		if i < 0 {
			return m.outer.resolve(kind)
		}
		found = found.nested[i]
	}
	return found
}

// checkLatestProto returns an error unless the latest version reads a value as its own schema has written it. The
// converter numbers the fields by their position in the value, whatever the latest version says.
func checkLatestProto(latest string, known *schema) error {
	theirs, _ := parseProto(latest).locate(known.path)
	if theirs == nil {
		return errors.New("it has no message")
	}
	own, _ := parseProto(known.text).locate(known.path)
	return checkFields(own, theirs)
}

// checkFields compares the fields of a value's message with those of the latest version, at all depths.
func checkFields(own, theirs *declaredMessage) error {
	byName := make(map[string]declaredField, len(theirs.fields))
	for _, f := range theirs.fields {
		byName[f.name] = f
	}
	for _, f := range own.fields {
		other, found := byName[f.name]
		ownInner, theirInner := own.resolve(f.kind), theirs.resolve(other.kind)
		switch {
		case !found:
			return fmt.Errorf("message %s has no field %s", theirs.name, f.name)
		case other.number != f.number:
			return fmt.Errorf("field %s of message %s has the number %s, but %s in the value", f.name, theirs.name, other.number, f.number)
		case ownInner != nil && theirInner == nil:
			return fmt.Errorf("the type of field %s of message %s is not a message of that file", f.name, theirs.name)
		case f.isMisreadAs(other):
			return fmt.Errorf("field %s of message %s has another type than in the value", f.name, theirs.name)
		case ownInner == nil:
			continue
		}
		err := checkFields(ownInner, theirInner)
		if err != nil {
			return err
		}
	}
	return nil
}

// scalarEncodings has equal values for the types that can read each other's bytes. It lacks bytes, which an expanded
// payload uses for a null of any type.
var scalarEncodings = map[string]string{
	"int32": "varint", "int64": "varint", "uint32": "varint", "uint64": "varint", "bool": "varint",
	"sint32": "zigzag", "sint64": "zigzag", "fixed32": "fixed", "sfixed32": "fixed", "fixed64": "fixed", "sfixed64": "fixed",
	"float": "float", "double": "double", "string": "string",
}

// isMisreadAs reports whether a consumer that reads the field as another is certain to get a wrong value.
func (f declaredField) isMisreadAs(other declaredField) bool {
	written, read := scalarEncodings[f.kind], scalarEncodings[other.kind]
	return f.repeated && !other.repeated || written != "" && read != "" && written != read
}
