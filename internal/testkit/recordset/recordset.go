// Package recordset builds Kafka record sets with kafka-go's encoder, as input for tests of code that reads them.
package recordset

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"testing"
	"time"

	"github.com/segmentio/kafka-go/protocol"
)

// The positions of the batch fields that tests overwrite. Call Sign afterwards.
const (
	LastOffsetAt = 23
	ProducerAt   = 43
	CountAt      = 57
	RecordsAt    = 61
)

// Of returns a record set in a format version, without its leading length.
func Of(t testing.TB, version int8, attributes protocol.Attributes, records ...protocol.Record) []byte {
	t.Helper()
	var b bytes.Buffer
	set := protocol.RecordSet{Version: version, Attributes: attributes, Records: protocol.NewRecordReader(records...)}
	if _, err := set.WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()[4:]
}

// Sample returns three records with null, empty and filled keys, values and headers.
func Sample() []protocol.Record {
	at := time.UnixMilli(1_700_000_000_000)
	return []protocol.Record{
		{Time: at, Key: protocol.NewBytes([]byte("key")), Value: protocol.NewBytes(bytes.Repeat([]byte("v"), 300)), Headers: []protocol.Header{{Key: "id", Value: []byte("1")}, {Key: "none"}}},
		{Time: at.Add(time.Second), Value: protocol.NewBytes(nil), Headers: []protocol.Header{{Key: "id", Value: []byte("2")}, {Key: "more", Value: []byte{}}}},
		{Time: at.Add(-time.Second), Key: protocol.NewBytes([]byte{}), Value: protocol.NewBytes([]byte("x"))},
	}
}

// Sign corrects the checksums in place, so that a reader gets as far as the change under test.
// It returns the bytes before the first incomplete batch.
func Sign(set []byte) []byte {
	const length, legacyCRC, magic, crc, legacyHeader, attributes = 8, 12, 16, 17, 18, 21
	whole := 0
	for b := set; len(b) > magic && b[magic] <= 2; b = set[whole:] {
		end := length + 4 + int(int32(binary.BigEndian.Uint32(b[length:])))
		if end > len(b) || end < legacyHeader || b[magic] == 2 && end < RecordsAt {
			break
		}
		if b[magic] == 2 {
			binary.BigEndian.PutUint32(b[crc:], crc32.Checksum(b[attributes:end], crc32.MakeTable(crc32.Castagnoli)))
		} else {
			binary.BigEndian.PutUint32(b[legacyCRC:], crc32.ChecksumIEEE(b[magic:end]))
		}
		whole += end
	}
	return set[:whole]
}
