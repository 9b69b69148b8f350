package rowchange

import (
	"slices"

	"github.com/walpost/walpost/decoder"
)

// Conformer gives rows the columns of another layout of their table. A column is the same if it has the same type and
// name, or if it was renamed: it has the same type and position, and neither layout has both names.
type Conformer struct {
	// Relation is the rows' own table with the columns of the other layout.
	Relation *decoder.Relation
	from     []int // for each of those columns, its index in a row, or -1
}

// NewConformer returns the Conformer for rows of rel.
func NewConformer(rel *decoder.Relation, layout []decoder.Column) Conformer {
	find := func(columns []decoder.Column, name string) int {
		return slices.IndexFunc(columns, func(c decoder.Column) bool { return c.Name == name })
	}
	c := Conformer{Relation: new(*rel)}
	c.Relation.Columns = slices.Clone(layout)
	for i, column := range layout {
		at := find(rel.Columns, column.Name)
		if at < 0 && i < len(rel.Columns) && find(layout, rel.Columns[i].Name) < 0 {
			at = i
		}
		if at >= 0 && rel.Columns[at].TypeOID != column.TypeOID {
			at = -1
		}
		c.Relation.Columns[i].Key = at >= 0 && rel.Columns[at].Key
		c.from = append(c.from, at)
	}
	return c
}

// Conform returns a copy of the change, with absent in the place of each value that it lacks.
func (c Conformer) Conform(change *decoder.Change, absent decoder.Value) *decoder.Change {
	pick := func(values []decoder.Value) (picked []decoder.Value) {
		if values == nil {
			return nil
		}
		for _, at := range c.from {
			if at < 0 {
				picked = append(picked, absent)
			} else {
				picked = append(picked, values[at])
			}
		}
		return picked
	}
	conformed := *change
	conformed.Relation = c.Relation
	conformed.New = pick(change.New)
	conformed.Old = pick(change.Old)
	return &conformed
}
