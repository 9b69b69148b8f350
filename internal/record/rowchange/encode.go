package rowchange

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/decoder"
)

// PartSize is the size of the pieces in which a large row is stored.
const PartSize = 1 << 20

// keptRow is a change that made no record, as the quarantine has it: enough to try again
// with another configuration.
type keptRow struct {
	Schema    string        `json:"schema,omitempty"`
	Table     string        `json:"table,omitempty"`
	OID       uint32        `json:"oid,omitempty"`
	Columns   []keptColumn  `json:"columns,omitempty"`
	Prefix    string        `json:"prefix,omitempty"` // of a logical message
	Content   []byte        `json:"content,omitempty"`
	LSN       pglogrepl.LSN `json:"lsn"`
	Commit    pglogrepl.LSN `json:"commit_lsn,omitempty"`
	Committed time.Time     `json:"committed_at"`
	XID       uint32        `json:"xid,omitempty"`
	// Of a row that was too large to be read, its size and its place in the transaction.
	Long    int64  `json:"long,omitempty"`
	Ordinal uint32 `json:"ordinal,omitempty"`
	// Sum is the SHA-256 of the values that were read and then left out. It tells such rows apart.
	Sum []byte `json:"sum,omitempty"`
}

type keptColumn struct {
	Name   string  `json:"name"`
	Type   uint32  `json:"type"`
	Mod    int32   `json:"mod"`
	Base   uint32  `json:"base,omitempty"`   // the type below a domain
	Text   *string `json:"text"`             // null is NULL
	Base64 []byte  `json:"base64,omitempty"` // in its place when it is no UTF-8
	// LeftOut says that the value is long: it is in walpost.quarantine_part.
	LeftOut bool `json:"left_out,omitempty"`
}

// sizeOf is how many bytes the values of an insert or a logical message have.
func sizeOf(c *decoder.Change) (size int64) {
	if c.Kind == decoder.KindMessage {
		return int64(len(c.Message.Content))
	}
	for _, v := range c.New {
		size += int64(len(v.Data))
	}
	return size
}

// IsLarge says that a change was read as a whole, and would take too much memory as JSON.
func IsLarge(c *decoder.Change) bool { return c.Long == 0 && sizeOf(c) > PartSize }

// longValue is the size above which a value of a large row is left out.
const longValue = 64 << 10

// EncodeShortRow is EncodeRow without the long values, as if the change had been too large to be read.
func EncodeShortRow(c *decoder.Change) ([]byte, bool) {
	short := *c
	short.Long = sizeOf(c)
	if c.Kind == decoder.KindMessage {
		sum := sha256.Sum256(c.Message.Content)
		short.Message.Content = nil
		return describeRow(&short, sum[:])
	}
	short.New = slices.Clone(c.New)
	for i, v := range c.New {
		if len(v.Data) > longValue {
			short.New[i] = decoder.Value{Kind: decoder.Unchanged}
		}
	}
	return describeRow(&short, longValuesSum(c.New))
}

// longValuesSum is keptRow.Sum.
func longValuesSum(values []decoder.Value) []byte {
	sum := sha256.New()
	for _, v := range values {
		if len(v.Data) > longValue {
			sum.Write(v.Data)
			sum.Write([]byte{0}) // no text of PostgreSQL has it
		}
	}
	return sum.Sum(nil)
}

// EncodeRow describes an insert or a logical message. It is false for anything else.
func EncodeRow(c *decoder.Change) ([]byte, bool) { return describeRow(c, nil) }

func describeRow(c *decoder.Change, sum []byte) ([]byte, bool) {
	r := keptRow{LSN: c.LSN, Long: c.Long, Sum: sum}
	if c.Long > 0 {
		r.Ordinal = c.Ordinal
	}
	if t := c.Transaction; t != nil {
		r.Commit, r.Committed, r.XID = t.CommitLSN, t.CommitTime, t.XID
	}
	switch {
	case c.Kind == decoder.KindMessage:
		r.Prefix, r.Content, r.LSN = c.Message.Prefix, c.Message.Content, c.Message.LSN
	case c.Kind == decoder.KindInsert && len(c.New) == len(c.Relation.Columns):
		r.Schema, r.Table, r.OID = c.Relation.Namespace, c.Relation.Name, c.Relation.OID
		for i, column := range c.Relation.Columns {
			out := keptColumn{Name: column.Name, Type: column.TypeOID, Mod: column.TypeMod, Base: column.BaseOID}
			switch v := c.New[i]; {
			case v.Kind == decoder.Null:
			case v.Kind == decoder.Unchanged && c.Long > 0:
				out.LeftOut = true
			case v.Kind != decoder.Text:
				return nil, false
			case utf8.Valid(v.Data):
				text := string(v.Data)
				out.Text = &text
			default:
				out.Base64 = v.Data
			}
			r.Columns = append(r.Columns, out)
		}
	default:
		return nil, false
	}
	text, err := json.Marshal(r)
	return text, err == nil
}

// WithoutPosition is what EncodeRow has made, without what the stream alone knows. It is the same for
// what EncodeShortRow has made of that row: a row may come from the stream, and again from the table.
func WithoutPosition(text []byte) []byte {
	if len(text) > PartSize {
		if c, err := ChangeOf(text); err == nil && IsLarge(c) {
			text, _ = EncodeShortRow(c) // EncodeRow has taken it
		}
	}
	var r keptRow
	if json.Unmarshal(text, &r) != nil {
		return text
	}
	r.LSN, r.Commit, r.Committed, r.XID, r.Ordinal, r.Long = 0, 0, time.Time{}, 0, 0, 0
	for i := range r.Columns {
		r.Columns[i].Base = 0 // the catalog knows more base types than the stream, and older entries have none
	}
	if plain, err := json.Marshal(r); err == nil {
		return plain
	}
	return text
}

// ChangeOf gives the change back that a row in quarantine came from.
func ChangeOf(text []byte) (*decoder.Change, error) {
	var r keptRow
	if err := json.Unmarshal(text, &r); err != nil {
		return nil, err
	}
	c := &decoder.Change{Kind: decoder.KindInsert, LSN: r.LSN, Ordinal: max(r.Ordinal, 1), Long: r.Long}
	if r.Commit != 0 {
		c.Transaction = &decoder.Transaction{CommitLSN: r.Commit, CommitTime: r.Committed, XID: r.XID}
	}
	if r.Table == "" {
		c.Kind, c.Message = decoder.KindMessage, decoder.LogicalMessage{Prefix: r.Prefix, Content: r.Content, LSN: r.LSN}
		return c, nil
	}
	if c.Transaction == nil {
		return nil, errors.New("a row without a transaction")
	}
	c.Relation = &decoder.Relation{OID: r.OID, Namespace: r.Schema, Name: r.Table}
	for _, column := range r.Columns {
		c.Relation.Columns = append(c.Relation.Columns, decoder.Column{Name: column.Name, TypeOID: column.Type, TypeMod: column.Mod, BaseOID: column.Base})
		v := decoder.Value{Kind: decoder.Text, Data: column.Base64}
		switch {
		case column.LeftOut:
			v.Kind = decoder.Unchanged
		case column.Text != nil:
			v.Data = []byte(*column.Text)
		case column.Base64 == nil:
			v.Kind = decoder.Null
		}
		c.New = append(c.New, v)
	}
	return c, nil
}

// SameValue takes a value that was left out for its size as the same as any other long one.
func SameValue(a, b decoder.Value) bool {
	if a.Kind != decoder.Unchanged && b.Kind != decoder.Unchanged {
		return a.Kind == b.Kind && bytes.Equal(a.Data, b.Data)
	}
	return a.Kind == b.Kind || max(len(a.Data), len(b.Data)) > longValue
}

// LeftOutMatches compares the values that EncodeShortRow left out of an encoded row with those of c.
// known is false if the row has no checksum, or c lacks the values too.
func LeftOutMatches(encoded []byte, c *decoder.Change) (same, known bool) {
	var kept keptRow
	if json.Unmarshal(encoded, &kept) != nil || kept.Sum == nil || c.Long != 0 {
		return false, false
	}
	return bytes.Equal(kept.Sum, longValuesSum(c.New)), true
}
