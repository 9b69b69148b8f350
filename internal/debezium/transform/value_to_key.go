package transform

import (
	"errors"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// valueToKey makes a new key of the value's fields.
type valueToKey struct {
	fields   []string
	defaults bool
	plans    cache[*fieldPlan]
	list     []kafkaconnect.Value
}

func newValueToKey(s *settings) transform {
	t := &valueToKey{}
	t.fields = s.needList("fields")
	t.defaults = s.defaults()
	return t
}

func (t *valueToKey) apply(r *Record) (bool, error) {
	if err := needStruct(&r.Value, "the key"); err != nil {
		return false, err
	}
	p, err := t.plans.get(r.Value.Schema, func() (*fieldPlan, error) {
		p := &fieldPlan{schema: &kafkaconnect.Schema{Type: kafkaconnect.Struct}}
		for _, name := range t.fields {
			at := fieldOf(r.Value.Schema, name)
			if at < 0 {
				return nil, errors.New("missing field " + name)
			}
			p.from = append(p.from, at)
			p.schema.Fields = append(p.schema.Fields, r.Value.Schema.Fields[at])
		}
		return p, distinct(p.schema)
	})
	if err != nil {
		return false, err
	}
	t.list = emptied(t.list)
	for _, i := range p.from {
		t.list = append(t.list, member(&r.Value, i, t.defaults))
	}
	r.Key = Datum{p.schema, kafkaconnect.Value{Valid: true, List: t.list}}
	return true, nil
}
