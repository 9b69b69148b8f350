package comparecmd

import (
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
)

// apicurioIDs are the places in which the versions of Apicurio's converters put a schema's id. The first stands for a header.
var apicurioIDs = []codec.SchemaID{{}, {Prefix: 5}, {Prefix: 9}, {JSON: true}}

// bodies are the digests of a key and a value without their schema ids.
type bodies struct{ key, value digest }

func bodiesOf(key, value []byte, ids codec.SchemaIDs) *bodies {
	key, _ = ids.Key.Cut(key)
	value, _ = ids.Value.Cut(value)
	return &bodies{digestOf(key), digestOf(value)}
}

// blameSchemaID names the version of Apicurio's converters in the differences that only a schema id causes.
func (b *bodies) blameSchemaID(r *dedup.Record, found []*Difference) {
	if b == nil || !hasBody(r.Key, b.key) || !hasBody(r.Value, b.value) {
		return
	}
	for _, d := range found {
		if d.Kind == "key" || d.Kind == "value" || strings.HasPrefix(d.Header, "apicurio.") {
			d.Setting = "debezium.apicurio_version"
		}
	}
}

// hasBody reports whether data is the body, with or without a schema id before it.
func hasBody(data []byte, body digest) bool {
	return slices.ContainsFunc(apicurioIDs, func(id codec.SchemaID) bool {
		rest, _ := id.Cut(data)
		return len(rest) == body.size && digestOf(rest) == body
	})
}
