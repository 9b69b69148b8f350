package rowchange

import (
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

// Fill gives a change the values of a row of its table.
func Fill(c *decoder.Change, row [][]byte, long *tablescan.Long) {
	c.Long = 0
	for i, v := range row {
		to := &c.New[i]
		switch to.Data = v; {
		case long != nil && long.LeftOut[i]:
			to.Kind = decoder.Unchanged
		case v == nil:
			to.Kind = decoder.Null
		default:
			to.Kind = decoder.Text
		}
	}
	if long != nil {
		c.Long = long.Bytes
	}
}

// RelationOf describes a table as the stream would.
func RelationOf(table *catalog.Definition) *decoder.Relation {
	name := table.PublishedAs()
	rel := &decoder.Relation{OID: table.OID, Namespace: name.Schema, Name: name.Name}
	for _, c := range table.Columns {
		rel.Columns = append(rel.Columns, decoder.Column{Name: c.Name, TypeOID: c.TypeOID, TypeMod: c.TypeMod, BaseOID: c.BaseOID})
	}
	return rel
}
