package event

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/testkit/must"
)

func TestRowWithoutAListedHeader(t *testing.T) {
	t.Parallel()
	columns := func(more string) (list []decoder.Column) {
		for name := range strings.FieldsSeq("event_id aggregate_type aggregate_id event_type payload " + more) {
			list = append(list, decoder.Column{Name: name, TypeOID: 25})
		}
		return list
	}
	for name, tt := range map[string]struct {
		row, now         string
		required, passes bool
	}{
		"added since":               {now: "org", passes: true},
		"added since, but required": {now: "org", required: true},
		"dropped":                   {},
		"renamed away":              {row: "unit", now: "unit"},
		"renamed since":             {row: "unit", now: "org"},
	} {
		mapper, err := NewMapper([]Table{{Schema: "public", Table: "o", Headers: []HeaderColumn{{Name: "org", Column: "org", Required: tt.required}}}})
		must.OK(t, err)
		rel := &decoder.Relation{Namespace: "public", Name: "o", Columns: columns(tt.row)}
		if _, err := mapper.Compile(rel, 0); err == nil || LacksHeader(err) == tt.required {
			t.Errorf("%s: Compile returns %v", name, err)
		}
		if _, err := mapper.CompileOlder(rel, 0, columns(tt.now)); (err == nil) != tt.passes {
			t.Errorf("%s: CompileOlder returns %v", name, err)
		}
	}
}
