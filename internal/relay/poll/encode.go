package poll

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// The messages are those of pgoutput (src/backend/replication/logical/proto.c).

var bigEndian = binary.BigEndian

func appendBegin(b []byte, position int64, committed time.Time, xid uint32) []byte {
	b = bigEndian.AppendUint64(append(b, 'B'), uint64(position))
	b = bigEndian.AppendUint64(b, uint64(committed.Sub(pg.Epoch).Microseconds()))
	return bigEndian.AppendUint32(b, xid)
}

func appendCommit(b []byte, position int64, committed time.Time) []byte {
	b = bigEndian.AppendUint64(append(b, 'C', 0), uint64(position))
	b = bigEndian.AppendUint64(b, uint64(position+1))
	return bigEndian.AppendUint64(b, uint64(committed.Sub(pg.Epoch).Microseconds()))
}

func appendText0(b []byte, text string) []byte { return append(append(b, text...), 0) }

// appendRelation describes the columns that are listed in keep.
func appendRelation(b []byte, oid uint32, table slot.Table, columns []pgconn.FieldDescription, keep []int) []byte {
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
