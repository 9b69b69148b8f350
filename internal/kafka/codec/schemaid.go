package codec

import "bytes"

// SchemaID says where a converter puts a schema registry's id for a key or a value. The zero value means that it has none.
type SchemaID struct {
	Prefix int    // the length of a prefix of a zero byte and the id
	Header string // the name of a header with the id
	JSON   bool   // the id is the first member of a JSON object, schemaId
}

// SchemaIDs are the places of a record's schema ids.
type SchemaIDs struct{ Key, Value SchemaID }

// Cut returns a key or a value without the id, and reports whether it began with one.
func (s SchemaID) Cut(data []byte) (rest []byte, found bool) {
	if s.Prefix > 0 && len(data) >= s.Prefix && data[0] == 0 {
		return data[s.Prefix:], true
	}
	if rest, found = bytes.CutPrefix(data, []byte(`{"schemaId":`)); found && s.JSON {
		return bytes.TrimLeft(rest, "0123456789"), true
	}
	return data, false
}
