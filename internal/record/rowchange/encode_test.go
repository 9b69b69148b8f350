package rowchange

import (
	"bytes"
	"testing"

	"github.com/walpost/walpost/decoder"
)

// TestShortRowIsTheSameEvent: a large row from the stream is recognised when it comes whole from the table.
// One that differs only in what is left out is another event.
func TestShortRowIsTheSameEvent(t *testing.T) {
	t.Parallel()
	identity := func(describe func(*decoder.Change) ([]byte, bool), fill string, xid uint32) string {
		text, ok := describe(&decoder.Change{
			Kind: decoder.KindInsert, Ordinal: xid, Transaction: &decoder.Transaction{CommitLSN: 1, XID: xid},
			Relation: &decoder.Relation{Name: "outbox", Columns: []decoder.Column{{Name: "payload"}}},
			New:      []decoder.Value{{Kind: decoder.Text, Data: bytes.Repeat([]byte(fill), 2*PartSize)}},
		})
		if !ok {
			t.Fatal("the row is not described")
		}
		return string(WithoutPosition(text))
	}
	if identity(EncodeShortRow, "x", 7) != identity(EncodeRow, "x", 0) {
		t.Error("the row from the table is another event")
	}
	if identity(EncodeShortRow, "x", 7) == identity(EncodeShortRow, "y", 7) {
		t.Error("two rows are the same event")
	}
}
