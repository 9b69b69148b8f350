package transform

import (
	"errors"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// flatten puts the fields of nested structs beside the others.
type flatten struct {
	side      side
	delimiter string
	schemas   cache[*kafkaconnect.Schema]
	list      []kafkaconnect.Value
}

func newFlatten(s *settings) transform {
	return &flatten{side: s.side, delimiter: s.textOr("delimiter", ".")}
}

func (t *flatten) apply(r *Record) (bool, error) {
	d := t.side.of(r)
	if !d.Value.Valid {
		return true, nil
	}
	if err := needStruct(d, "flattening"); err != nil {
		return false, err
	}
	s, err := t.schemas.get(d.Schema, func() (*kafkaconnect.Schema, error) {
		out := basics(d.Schema, kafkaconnect.Struct)
		if err := t.fields(out, d.Schema, "", d.Schema.Optional); err != nil {
			return nil, err
		}
		return out, distinct(out)
	})
	if err != nil {
		return false, err
	}
	t.list = t.values(emptied(t.list), d.Schema, d.Value)
	*d = Datum{s, kafkaconnect.Value{Valid: true, List: t.list}}
	return true, nil
}

func (t *flatten) name(prefix, name string) string {
	if prefix == "" {
		return name
	}
	return prefix + t.delimiter + name
}

func (t *flatten) fields(out, s *kafkaconnect.Schema, prefix string, isOptional bool) error {
	for _, f := range s.Fields {
		name := t.name(prefix, f.Name)
		nullable := isOptional || f.Schema.Optional
		switch f.Schema.Type {
		case kafkaconnect.Struct:
			if err := t.fields(out, f.Schema, name, nullable); err != nil {
				return err
			}
		case kafkaconnect.Map:
			return errors.New("field " + name + " is a map, which cannot be flattened")
		default:
			copied := *f.Schema
			copied.Optional = nullable
			out.Fields = append(out.Fields, kafkaconnect.Field{Name: name, Schema: &copied})
		}
	}
	return nil
}

// values appends as many as fields does; those of a null struct are null.
func (t *flatten) values(list []kafkaconnect.Value, s *kafkaconnect.Schema, v kafkaconnect.Value) []kafkaconnect.Value {
	d := Datum{s, v}
	for i, f := range s.Fields {
		value := kafkaconnect.Value{}
		if v.Valid {
			value = member(&d, i, true)
		}
		if f.Schema.Type == kafkaconnect.Struct {
			list = t.values(list, f.Schema, value)
			continue
		}
		list = append(list, value)
	}
	return list
}
