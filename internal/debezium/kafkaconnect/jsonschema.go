package kafkaconnect

import (
	"strconv"

	"github.com/walpost/walpost/internal/base/problem"
)

// schemaText returns what JsonConverter prints in front of a value: {"schema":…,"payload":. It is made once per pointer.
func (c *jsonConverter) schemaText(s *Schema) ([]byte, error) {
	if prefix := c.text[s]; prefix != nil {
		return prefix, nil
	}
	prefix := []byte(`{"schema":`)
	var err error
	if s == nil {
		prefix = append(prefix, "null"...)
	} else if prefix, err = c.appendSchema(prefix, s, "", 1, false); err != nil {
		return nil, err
	}
	prefix = append(prefix, `,"payload":`...)
	if c.held += cap(prefix); len(c.text) >= maxSchemas || c.held > maxSchemaBytes {
		clear(c.text)
		c.held = cap(prefix)
	}
	c.text[s] = prefix
	return prefix, nil
}

var jsonTypes = [...]string{
	Int8: "int8", Int16: "int16", Int32: "int32", Int64: "int64", Float32: "float", Float64: "double",
	Boolean: "boolean", String: "string", Bytes: "bytes", Array: "array", Map: "map", Struct: "struct",
}

// appendSchema appends the object that describes s, the schema of a field unless
// that is empty, inside depth objects and arrays. Only mixed elements have none.
func (c *jsonConverter) appendSchema(dst []byte, s *Schema, field string, depth int, mixed bool) ([]byte, error) {
	if depth >= maxDepth {
		return dst, &Error{Converter: c.w.name, Err: problem.New("more than 1000 levels of nesting in the schema", hintDepth)}
	}
	if s == nil && mixed {
		return append(dst, "null"...), nil
	}
	if s == nil || s.Type < Int8 || s.Type > Struct {
		return dst, &Error{Converter: c.w.name, Err: problem.New("could not translate a schema of an unknown type", hintIdentity)}
	}
	dst = append(dst, `{"type":"`...)
	dst = append(dst, jsonTypes[s.Type]...)
	dst = append(dst, '"')
	var err error
	switch s.Type {
	case Array:
		dst = append(dst, `,"items":`...)
		dst, err = c.appendSchema(dst, s.Elem, "", depth+1, s.Elems != nil)
	case Map:
		dst = append(dst, `,"keys":`...)
		if dst, err = c.appendSchema(dst, s.Key, "", depth+1, false); err != nil {
			return dst, err
		}
		dst = append(dst, `,"values":`...)
		dst, err = c.appendSchema(dst, s.Elem, "", depth+1, s.Elems != nil)
	case Struct:
		dst = append(dst, `,"fields":[`...)
		for i, f := range s.Fields {
			if i > 0 {
				dst = append(dst, ',')
			}
			if dst, err = c.appendSchema(dst, f.Schema, f.Name, depth+2, false); err != nil {
				return dst, err
			}
		}
		dst = append(dst, ']')
	}
	if err != nil {
		return dst, err
	}
	dst = append(dst, `,"optional":`...)
	dst = strconv.AppendBool(dst, s.Optional)
	if s.Name != "" {
		dst = append(dst, `,"name":`...)
		dst = appendQuoted(dst, s.Name, c.w.maxRecord)
	}
	if s.Version != nil {
		dst = append(dst, `,"version":`...)
		dst = strconv.AppendInt(dst, int64(*s.Version), 10)
	}
	if s.Doc != "" {
		dst = append(dst, `,"doc":`...)
		dst = appendQuoted(dst, s.Doc, c.w.maxRecord)
	}
	if len(s.Parameters) > 0 {
		dst = append(dst, `,"parameters":{`...)
		for i, p := range s.Parameters {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = appendQuoted(dst, p.Name, c.w.maxRecord)
			dst = append(dst, ':')
			dst = appendQuoted(dst, p.Value, c.w.maxRecord)
		}
		dst = append(dst, '}')
	}
	if s.Default != nil && s.Default.Valid {
		dst = append(dst, `,"default":`...)
		if dst, err = c.appendJSON(dst, s, s.Default, depth+1); err != nil {
			return dst, err
		}
	}
	if field != "" {
		dst = append(dst, `,"field":`...)
		dst = appendQuoted(dst, field, c.w.maxRecord)
	}
	return append(dst, '}'), nil
}
