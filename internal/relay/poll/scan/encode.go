package scan

import (
	"encoding/binary"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/slot/catalog"
)

var bigEndian = binary.BigEndian

// layout locates the table's columns in the result of a Query.
type layout struct {
	width     int
	number    int // the column that is null only if the row came without values
	published []int
	names     []string // of the published columns
}

// newLayout leaves out generated columns, as pgoutput does, and walpost_digest, which a query may add.
func newLayout(t *Table, columns []pgconn.FieldDescription) layout {
	l := layout{width: max(len(columns), leadingColumns)}
	for i := leadingColumns; i < len(columns); i++ {
		name := columns[i].Name
		generated := slices.ContainsFunc(t.Generated, func(c catalog.Column) bool { return c.Name == name })
		if !generated && name != "walpost_digest" {
			l.published = append(l.published, i)
			l.names = append(l.names, name)
		}
		if name == t.Number {
			l.number = i
		}
	}
	return l
}

func appendText0(b []byte, text string) []byte { return append(append(b, text...), 0) }

// appendRelation describes the columns that are listed in keep.
func appendRelation(b []byte, oid uint32, table catalog.Table, columns []pgconn.FieldDescription, keep []int) []byte {
	b = bigEndian.AppendUint32(append(b, 'R'), oid)
	b = appendText0(appendText0(b, table.Schema), table.Name)
	b = bigEndian.AppendUint16(append(b, 'd'), uint16(len(keep)))
	for _, i := range keep {
		b = appendText0(append(b, 0), columns[i].Name)
		b = bigEndian.AppendUint32(b, columns[i].DataTypeOID)
		b = bigEndian.AppendUint32(b, uint32(columns[i].TypeModifier))
	}
	return b
}

func appendInsert(b []byte, oid uint32, values [][]byte, keep []int) []byte {
	size := 8
	for _, i := range keep {
		size += 5 + len(values[i])
	}
	b = slices.Grow(b, size) // else a column behind a large payload may make a second copy of it
	b = bigEndian.AppendUint32(append(b, 'I'), oid)
	b = bigEndian.AppendUint16(append(b, 'N'), uint16(len(keep)))
	for _, i := range keep {
		b = appendValue(b, values[i])
	}
	return b
}

func appendValue(b, value []byte) []byte {
	if value == nil {
		return append(b, 'n')
	}
	b = bigEndian.AppendUint32(append(b, 't'), uint32(len(value)))
	return append(b, value...)
}
