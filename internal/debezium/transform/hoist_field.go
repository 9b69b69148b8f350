package transform

import "github.com/walpost/walpost/internal/debezium/kafkaconnect"

// hoistField wraps a value in a struct of one field.
type hoistField struct {
	side    side
	name    string
	schemas cache[*kafkaconnect.Schema]
	list    [1]kafkaconnect.Value
}

func newHoistField(s *settings) transform { return &hoistField{side: s.side, name: s.need("field")} }

func (t *hoistField) apply(r *Record) (bool, error) {
	d := t.side.of(r)
	// Without a schema Connect makes a map, which looks the same.
	s, _ := t.schemas.get(d.Schema, func() (*kafkaconnect.Schema, error) {
		inner := d.Schema
		if inner == nil {
			inner = optional(kafkaconnect.String, true)
		}
		return &kafkaconnect.Schema{Type: kafkaconnect.Struct, Fields: []kafkaconnect.Field{{Name: t.name, Schema: inner}}}, nil
	})
	t.list[0] = d.Value
	*d = Datum{s, kafkaconnect.Value{Valid: true, List: t.list[:]}}
	return true, nil
}
