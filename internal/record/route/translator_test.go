package route

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
)

// TestRows: the record of a row names its table, also where the row makes none, and the
// plan the columns by which events are found.
func TestRows(t *testing.T) {
	t.Parallel()
	mapper, err := event.NewMapper([]event.Table{{Table: "first"}, {Table: "second"}})
	must.OK(t, err)
	rows := NewRows(mapper, router(t, Options{}))
	rec := sink.Record{}
	for i, name := range []string{"first", "second"} {
		rel := &decoder.Relation{Namespace: "public", Name: name}
		var row []decoder.Value
		for _, column := range []string{"id", "aggregatetype", "aggregateid", "type", "payload"} {
			rel.Columns = append(rel.Columns, decoder.Column{Name: column, TypeOID: 25})
			row = append(row, decoder.Value{Kind: decoder.Null})
		}
		plan, err := rows.Compile(t.Context(), rel, i)
		must.OK(t, err)
		c := &decoder.Change{Kind: decoder.KindInsert, Relation: rel, New: row, Transaction: &decoder.Transaction{}}
		if _, err := plan.Record(c, &rec); err == nil || rec.Tag.Source != uint32(i) {
			t.Errorf("%s: table %d, %v", name, rec.Tag.Source, err)
		}
		if diff := cmp.Diff(Columns{ID: "id", AggregateType: "aggregatetype", AggregateID: "aggregateid", Payload: "payload"}, plan.(LookupPlan).Columns()); diff != "" {
			t.Errorf("%s: columns (-want +got):\n%s", name, diff)
		}
	}
}
