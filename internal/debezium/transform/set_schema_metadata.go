package transform

import (
	"errors"
	"strconv"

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

func newSetSchemaMetadata(s *settings) transform {
	t := &setSchemaMetadata{side: s.side}
	name, named := s.text("schema.name")
	t.name = name
	if text, set := s.text("schema.version"); set {
		n, err := strconv.ParseInt(text, 10, 32)
		if err != nil {
			s.fail("schema.version", "not a whole number", "use a number")
		}
		t.version = new(int32(n))
	} else if !named {
		s.fail("", "neither schema.name nor schema.version is set, which Kafka Connect does not accept",
			"set one of them, or remove the transform")
	}
	t.defaults = s.defaults()
	return t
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
