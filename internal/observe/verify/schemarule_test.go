package verify_test

import (
	"context"
	"testing"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/observe/verify"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/sink"
)

// registered is a translator that puts the schema id 1 before each value.
type registered struct {
	route.Translator
	ids route.SchemaIDs
}

func (r registered) SchemaIDs() route.SchemaIDs { return r.ids }
func (registered) LacksSchema() bool            { return false }

func (registered) BindRegistry(context.Context, func(error) func()) func() { return func() {} }

func (r registered) Compile(ctx context.Context, rel *decoder.Relation, table int) (route.Plan, error) {
	plan, err := r.Translator.Compile(ctx, rel, table)
	return prefixed{plan}, err
}

type prefixed struct{ route.Plan }

func (p prefixed) Record(c *decoder.Change, rec *sink.Record) (bool, error) {
	publish, err := p.Plan.Record(c, rec)
	rec.Value = append([]byte("\x001"), rec.Value...)
	return publish, err
}

func TestValuesWithAnotherSchemaID(t *testing.T) {
	t.Parallel()
	base, own := oneEvent(t)
	place := codec.SchemaIDs{Value: codec.SchemaID{Prefix: 2}}
	varying := route.SchemaIDs{All: place, Varying: place}
	redundant := route.SchemaIDs{All: place, Varying: place, Redundant: place}
	latest := route.SchemaIDs{All: place, Varying: place, Reencoded: place}
	for name, test := range map[string]struct {
		ids                  route.SchemaIDs
		value                string
		notCompared, changed int64
	}{
		"same id":                    {latest, "\x001{}", 0, 0},
		"same id, other body":        {latest, "\x001[]", 0, 1},
		"earlier version":            {latest, "\x002[]", 1, 0},
		"no id":                      {latest, "[]", 0, 1},
		"other id":                   {varying, "\x002{}", 1, 0},
		"other id and body":          {varying, "\x002[]", 0, 1},
		"other id that says nothing": {redundant, "\x002{}", 0, 0},
	} {
		opt := base
		opt.Translator = registered{base.Translator, test.ids}
		own.Value = []byte(test.value)
		opt.Kafka = holding{records: []sink.Record{own}}
		report := compare(t, opt)
		if report.ValuesNotCompared != test.notCompared || report.Counts[verify.Changed] != test.changed || report.Counts[verify.Missing] > 0 {
			t.Errorf("%s: %d values not compared, findings %v", name, report.ValuesNotCompared, report.Counts)
		}
	}
}
