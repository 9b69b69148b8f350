package registry

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// parseLatest reads the newest version, which another program has registered. Java's writer
// takes a record's members by their place, not by their name. Where names differ, Debezium
// would write one member as another, and the row is held.
func parseLatest(text string, known *schema, strict bool) (*node, error) {
	n, err := parse(text)
	if err != nil {
		return nil, err
	}
	if strict && known.record != nil && n.kind == "record" && n.fullName() != known.record.fullName() {
		return nil, fmt.Errorf("its record is %s and the value's is %s, which latest.compatibility.strict does not accept", n.fullName(), known.record.fullName())
	}
	return n, nil
}

// as writes v with another schema than its own.
func (d *dialect) as(dst []byte, to *node, s *kafkaconnect.Schema, v kafkaconnect.Value) ([]byte, error) {
	if to.kind == "union" {
		name := d.recordName(s)
		for i, branch := range to.union {
			if isBranch(branch, s, name, v) {
				return d.as(binary.AppendVarint(dst, int64(i)), branch, s, v)
			}
		}
		return dst, errors.New("no type in the union matches the value")
	}
	if !v.Valid {
		if to.kind == "null" {
			return dst, nil
		}
		return dst, fmt.Errorf("null where a %s is expected", to.kind)
	}
	if isMisfit(s, v) {
		return dst, fmt.Errorf("a string where a %s is expected", kindName(s.Type))
	}
	switch {
	case to.kind != avroKind(s):
		return dst, fmt.Errorf("a %s where a %s is expected", kindName(s.Type), to.kind)
	case to.kind == "record":
		return d.recordAs(dst, to, s, v)
	case to.kind == "array" && s.Elem != nil:
		if len(v.List) > 0 {
			dst = binary.AppendVarint(dst, int64(len(v.List)))
		}
		var err error
		for _, e := range v.List {
			if dst, err = d.as(dst, to.items, s.Elem, e); err != nil {
				return dst, err
			}
		}
		return append(dst, 0), nil
	case to.items != nil:
		return dst, errors.New("maps can be written only with their own schema")
	}
	return d.plain(dst, s, &v)
}

func (d *dialect) recordAs(dst []byte, to *node, s *kafkaconnect.Schema, v kafkaconnect.Value) ([]byte, error) {
	if len(to.fields) > len(s.Fields) {
		return dst, errors.New("the schema has more fields than the value")
	}
	var err error
	for i, f := range to.fields {
		own := s.Fields[i]
		if d.clean(own.Name) != f.name {
			return dst, fmt.Errorf("field %d is %s in the schema but %s in the value, so Debezium would write it under the wrong name", i+1, f.name, own.Name)
		}
		if dst, err = d.as(dst, f.schema, own.Schema, d.get(own.Schema, v.List[i])); err != nil {
			return dst, inField(f.name, err)
		}
	}
	return dst, nil
}

func (d *dialect) recordName(s *kafkaconnect.Schema) *node {
	if s.Type != kafkaconnect.Struct {
		return nil
	}
	n := d.names[s.Name]
	if n == nil {
		n = &node{}
		(&builder{opt: d}).named(n, s)
		if d.names == nil || len(d.names) >= maxSchemas {
			d.names = map[string]*node{}
		}
		d.names[s.Name] = n
	}
	return n
}

// isBranch is Java's GenericData.resolveUnion.
func isBranch(branch *node, s *kafkaconnect.Schema, name *node, v kafkaconnect.Value) bool {
	if !v.Valid || branch.kind == "null" {
		return !v.Valid && branch.kind == "null"
	}
	return branch.kind == avroKind(s) && (branch.kind != "record" || name != nil && branch.space == name.space && branch.name == name.name)
}

func avroKind(s *kafkaconnect.Schema) string {
	return [...]string{"int", "int", "int", "long", "float", "double", "boolean", "string", "bytes", "array", "map", "record"}[s.Type-1]
}
