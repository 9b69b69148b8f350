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
	if ids == (codec.SchemaIDs{}) || !c.HasUUID() {
		return Digest{}
	}
	return h.sum(h.withoutSchemaIDs(c, ids), ignoreTraces)
}

// SumWithout returns the digest that c would have without these schema ids, whatever the event's id is. It suits
// reports. A decision not to send a record needs HasUUID too.
func (h *Hasher) SumWithout(c Content, ids codec.SchemaIDs) Digest {
	return h.Sum(h.withoutSchemaIDs(c, ids))
}

// withoutSchemaIDs returns c without these schema ids. The result is valid until the next call.
func (h *Hasher) withoutSchemaIDs(c Content, ids codec.SchemaIDs) Content {
	c.Key, _ = ids.Key.Cut(c.Key)
	c.Value, _ = ids.Value.Cut(c.Value)
	h.headers = slices.DeleteFunc(append(h.headers[:0], c.Headers...), func(header codec.Header) bool {
		return header.Name != "" && (header.Name == ids.Key.Header || header.Name == ids.Value.Header)
	})
	c.Headers = h.headers
	return c
}

// HasUUID reports whether the event's id is a UUID other than the nil UUID, which is what an unset field has.
func (c Content) HasUUID() bool {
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
