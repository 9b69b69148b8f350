package dedup

import (
	"slices"

	"github.com/walpost/walpost/internal/kafka/codec"
)

// sumWithoutSchemaIDs returns the digest that two sends of an event share although a registry gave them different
// schema ids. It is zero unless there are such ids.
func (h *Hasher) sumWithoutSchemaIDs(c Content, ids codec.SchemaIDs, ignoreTraces bool) Digest {
	if ids == (codec.SchemaIDs{}) {
		return Digest{}
	}
	return h.sum(h.withoutSchemaIDs(c, ids), ignoreTraces)
}

// SumWithout returns the digest that c would have without these schema ids.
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
