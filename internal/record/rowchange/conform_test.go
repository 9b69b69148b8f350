package rowchange

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/decoder"
)

func TestConform(t *testing.T) {
	t.Parallel()
	// A column is a letter and its type, and its value in the row is its name.
	columns := func(list string) (columns []decoder.Column) {
		for column := range strings.FieldsSeq(list) {
			columns = append(columns, decoder.Column{Name: column[:1], TypeOID: uint32(column[1])})
		}
		return columns
	}
	for name, c := range map[string]struct{ row, layout, want string }{
		"renamed":                  {"a1 x2 c1", "a1 b2 c1", "axc"},
		"dropped":                  {"a1 c1", "a1 b1 c1", "a-c"},
		"dropped and added":        {"a1 c1", "a1 c1 b1", "ac-"},
		"replaced by another type": {"a1 x1", "a1 b2", "a-"},
		"converted":                {"a1 b1", "a1 b2", "a-"},
	} {
		row := &decoder.Change{Relation: &decoder.Relation{Columns: columns(c.row)}}
		for _, column := range row.Relation.Columns {
			row.New = append(row.New, decoder.Value{Data: []byte(column.Name)})
		}
		got := ""
		for _, v := range NewConformer(row.Relation, columns(c.layout)).Conform(row, decoder.Value{Data: []byte("-")}).New {
			got += string(v.Data)
		}
		if got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
