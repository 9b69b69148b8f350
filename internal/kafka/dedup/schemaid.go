package dedup

import (
	"bytes"
	"slices"

	"github.com/google/uuid"

	"github.com/walpost/walpost/internal/kafka/codec"
)

// sumWithoutSchemaIDs returns the digest that two sends of an event share although a registry gave them different
// schema ids. It is zero unless there are such ids and the event's id is a UUID: applications reuse other ids, and
// {"a":1} and {"b":1} have one Avro body.
func (h *Hasher) sumWithoutSchemaIDs(c Content, ids codec.SchemaIDs, ignoreTraces bool) Digest {
	if ids == (codec.SchemaIDs{}) || !c.hasUUID() {
		return Digest{}
	}
	c.Key, _ = ids.Key.Cut(c.Key)
	c.Value, _ = ids.Value.Cut(c.Value)
	h.headers = slices.DeleteFunc(append(h.headers[:0], c.Headers...), func(header codec.Header) bool {
		return header.Name != "" && (header.Name == ids.Key.Header || header.Name == ids.Value.Header)
	})
	c.Headers = h.headers
	return h.sum(c, ignoreTraces)
}

// hasUUID reports whether the event's id is a UUID other than the nil UUID, which is what an unset field has.
func (c Content) hasUUID() bool {
	at := slices.IndexFunc(c.Headers, func(h codec.Header) bool { return h.Name == IDHeader })
	if at < 0 {
		return false
	}
	text := bytes.TrimRight(c.Headers[at].Value, `"}`) // JsonConverter quotes the id, and may put its schema first
	text = text[bytes.LastIndexByte(text, '"')+1:]
	if len(text) < 32 { // the error would be allocated
		return false
	}
	id, err := uuid.ParseBytes(text)
	return err == nil && id != uuid.Nil
}
