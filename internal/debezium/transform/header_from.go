package transform

import (
	"errors"
	"slices"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// headerFrom copies or moves fields to headers.
type headerFrom struct {
	side     side
	fields   []string
	headers  []string
	move     bool
	defaults bool
	plans    cache[*headerPlan]
	list     []kafkaconnect.Value
}

// headerPlan is where the fields of a schema go.
type headerPlan struct {
	from []int                // of each header
	rest *kafkaconnect.Schema // what is left; the schema itself when fields are copied
	keep []int
}

func newHeaderFrom(s *settings) transform {
	t := &headerFrom{side: s.side, fields: s.needList("fields"), headers: s.needList("headers")}
	if len(t.fields) != len(t.headers) {
		s.fail("headers", "Kafka Connect requires the same number of headers and fields", "use one header for each field")
	}
	operation := s.need("operation")
	if operation != "move" && operation != "copy" {
		s.fail("operation", "neither move nor copy", "use move or copy")
	}
	t.move = operation == "move"
	t.defaults = s.defaults()
	return t
}

func (t *headerFrom) apply(r *Record) (bool, error) {
	d := t.side.of(r)
	if err := needStruct(d, "headers"); err != nil {
		return false, err
	}
	p, err := t.plans.get(d.Schema, func() (*headerPlan, error) { return t.plan(d.Schema) })
	if err != nil {
		return false, err
	}
	for i, from := range p.from {
		r.Headers = append(r.Headers, Header{Name: t.headers[i], Datum: Datum{d.Schema.Fields[from].Schema, member(d, from, t.defaults)}})
	}
	if t.move {
		t.list = emptied(t.list)
		for _, i := range p.keep {
			t.list = append(t.list, member(d, i, t.defaults))
		}
		*d = Datum{p.rest, kafkaconnect.Value{Valid: true, List: t.list}}
	}
	return true, nil
}

func (t *headerFrom) plan(s *kafkaconnect.Schema) (*headerPlan, error) {
	p := &headerPlan{rest: s}
	for _, name := range t.fields {
		at := fieldOf(s, name)
		if at < 0 {
			return nil, errors.New("missing field " + name)
		}
		p.from = append(p.from, at)
	}
	if !t.move {
		return p, nil
	}
	p.rest = basics(s, kafkaconnect.Struct)
	for i, f := range s.Fields {
		if !slices.Contains(t.fields, f.Name) {
			p.keep = append(p.keep, i)
			p.rest.Fields = append(p.rest.Fields, f)
		}
	}
	return p, nil
}
