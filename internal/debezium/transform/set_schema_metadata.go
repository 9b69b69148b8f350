package transform

import (
	"errors"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// setSchemaMetadata gives a schema another name or version.
type setSchemaMetadata struct {
	side     side
	name     string
	version  *int32
	defaults bool
	schemas  cache[*kafkaconnect.Schema]
	list     []kafkaconnect.Value
}

func newSetSchemaMetadata(side side, s *settings) (transform, error) {
	t := &setSchemaMetadata{side: side}
	name, named := s.text("schema.name")
	t.name = name
	if text, set := s.text("schema.version"); set {
		n, err := parseInt(text)
		if err != nil || n != int64(int32(n)) {
			return nil, &Error{Option: "schema.version", Err: problem.New("not a whole number", "use a number")}
		}
		v := int32(n)
		t.version = &v
	} else if !named {
		return nil, &Error{Err: problem.New("neither schema.name nor schema.version is set, which Kafka Connect does not accept",
			"set one of them, or remove the transform")}
	}
	var err error
	t.defaults, err = s.defaults()
	return t, err
}

func (t *setSchemaMetadata) apply(r *Record) (bool, error) {
	d := t.side.of(r)
	if d.Schema == nil {
		if !d.Value.Valid {
			return true, nil
		}
		return false, errors.New("the transform requires a schema")
	}
	s, _ := t.schemas.get(d.Schema, func() (*kafkaconnect.Schema, error) {
		s := *d.Schema
		if t.name != "" {
			s.Name = t.name
		}
		if t.version != nil {
			s.Version = t.version
		}
		return &s, nil
	})
	if t.defaults && d.isStruct() {
		t.list = emptied(t.list)
		for i := range d.Schema.Fields {
			t.list = append(t.list, member(d, i, true))
		}
		d.Value.List = t.list
	}
	d.Schema = s
	return true, nil
}
