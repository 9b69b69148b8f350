package transform

import (
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// replaceField leaves fields out and renames them.
type replaceField struct {
	side             side
	exclude, include []string
	renames          map[string]string
	defaults         bool
	plans            cache[*fieldPlan]
	list             []kafkaconnect.Value
}

// fieldPlan is a struct made of another one's fields.
type fieldPlan struct {
	schema *kafkaconnect.Schema
	from   []int
}

func newReplaceField(s *settings) transform {
	t := &replaceField{side: s.side, exclude: s.list("exclude"), include: s.list("include"), renames: map[string]string{}}
	// The names that Kafka 4 does not have any more.
	if t.exclude == nil {
		t.exclude = s.list("blacklist")
	}
	if t.include == nil {
		t.include = s.list("whitelist")
	}
	for _, pair := range s.list("renames") {
		from, to, ok := strings.Cut(pair, ":")
		if !ok || from == "" || to == "" || strings.Contains(to, ":") {
			s.fail("renames", "an entry is not an old:new pair, which Kafka Connect requires", "use old:new, separated by commas")
		}
		t.renames[from] = to
	}
	t.defaults = s.defaults()
	return t
}

func (t *replaceField) apply(r *Record) (bool, error) {
	d := t.side.of(r)
	if !d.Value.Valid {
		return true, nil
	}
	if err := needStruct(d, "field replacement"); err != nil {
		return false, err
	}
	p, err := t.plans.get(d.Schema, func() (*fieldPlan, error) {
		p := t.plan(d.Schema)
		return p, distinct(p.schema)
	})
	if err != nil {
		return false, err
	}
	t.list = emptied(t.list)
	for _, i := range p.from {
		t.list = append(t.list, member(d, i, t.defaults))
	}
	*d = Datum{p.schema, kafkaconnect.Value{Valid: true, List: t.list}}
	return true, nil
}

func (t *replaceField) plan(s *kafkaconnect.Schema) *fieldPlan {
	p := &fieldPlan{schema: basics(s, kafkaconnect.Struct)}
	for i, f := range s.Fields {
		if slices.Contains(t.exclude, f.Name) || len(t.include) > 0 && !slices.Contains(t.include, f.Name) {
			continue
		}
		if name, ok := t.renames[f.Name]; ok {
			f.Name = name
		}
		p.schema.Fields = append(p.schema.Fields, f)
		p.from = append(p.from, i)
	}
	return p
}
