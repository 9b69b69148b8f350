package expand

import "github.com/walpost/walpost/internal/debezium/kafkaconnect"

// fill lays the scanned document out as form has it. The value refers to the text and to the
// scanner's buffers. It reports false if the document does not fit.
func (s *scanner) fill(v *kafkaconnect.Value, form *shape) bool {
	clear(s.values) // leftovers would keep earlier rows in memory
	s.values, s.listed = s.values[:0], 0
	return s.fillValue(v, 0, form)
}

// fillValue sets v, which is null, to the token at an index.
func (s *scanner) fillValue(v *kafkaconnect.Value, index int, form *shape) bool {
	t, want := &s.tokens[index], form.schema.Type
	v.Valid = t.kind != null
	switch t.kind {
	case null:
		return form.schema.Optional
	case text:
		from := s.text
		if t.escaped {
			from = s.unescaped
		}
		v.Bytes = from[t.text.from:t.text.to:t.text.to]
		return want == kafkaconnect.String
	case boolean:
		v.Int = t.integer
		return want == kafkaconnect.Boolean
	case integer:
		v.Int = t.integer
		return want == kafkaconnect.Int32
	case long:
		v.Int = t.integer
		return want == kafkaconnect.Int64
	case double:
		v.Float = t.double
		return want == kafkaconnect.Float64
	case object:
		return want == kafkaconnect.Struct && s.list(v, len(form.fields)) && s.fillStruct(v.List, index, form)
	}
	return want == kafkaconnect.Array && s.list(v, int(t.size)) && s.fillArray(v.List, index, form.elem)
}

func (s *scanner) fillStruct(fields []kafkaconnect.Value, index int, form *shape) bool {
	end, next := index+int(s.tokens[index].nested), 0
	for i := index + 1; i <= end; i += 1 + int(s.tokens[i].nested) {
		t := &s.tokens[i]
		if t.kind == null {
			continue // all fields are optional, and null already
		}
		at := form.field(s.text[t.name.from:t.name.to], next)
		if at < 0 {
			continue
		}
		if !s.fillValue(&fields[at], i, form.fields[at]) {
			return false
		}
		next = at + 1
	}
	return true
}

func (s *scanner) fillArray(elements []kafkaconnect.Value, index int, form *shape) bool {
	i := index + 1
	for n := range elements {
		if !s.fillValue(&elements[n], i, form) {
			return false
		}
		i += 1 + int(s.tokens[i].nested)
	}
	return true
}

// list gives v a list of n nulls. Earlier lists stay where they are.
func (s *scanner) list(v *kafkaconnect.Value, n int) bool {
	if s.listed += n; s.listed > maxScanValues {
		return false
	}
	start := len(s.values)
	if start+n > cap(s.values) {
		s.values, start = make([]kafkaconnect.Value, 0, min(2*s.listed, maxScanValues)), 0
	}
	s.values = s.values[:start+n]
	v.List = s.values[start : start+n : start+n]
	return true
}

// field returns the place of a struct's field, or -1. The search begins at from.
func (s *shape) field(name []byte, from int) int {
	fields := s.schema.Fields
	for i := from; i < len(fields); i++ {
		if fields[i].Name == string(name) {
			return i
		}
	}
	for i := range from {
		if fields[i].Name == string(name) {
			return i
		}
	}
	return -1
}
