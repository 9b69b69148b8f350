package comparecmd

import (
	"bytes"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/kafka/codec"
)

// apicurioIDs are the places in which the versions of Apicurio's converters put a schema's id. The first stands for a header.
var apicurioIDs = []codec.SchemaID{{}, {Prefix: 5}, {Prefix: 9}, {JSON: true}}

// blameSchemaID names the version of Apicurio's converters in the differences that only a schema id causes.
func (e *expected) blameSchemaID(theirs *codec.Record, found []*Difference) {
	if e.apicurio == nil || !hasSameBody(theirs.Key, e.record.Key, e.apicurio.Key) || !hasSameBody(theirs.Value, e.record.Value, e.apicurio.Value) {
		return
	}
	for _, d := range found {
		if d.Kind == "key" || d.Kind == "value" || strings.HasPrefix(d.Header, "apicurio.") {
			d.Setting = "debezium.apicurio_version"
		}
	}
}

// hasSameBody reports whether two keys or values differ at most in a schema id.
func hasSameBody(theirs, ours []byte, ourID codec.SchemaID) bool {
	ours, _ = ourID.Cut(ours)
	return slices.ContainsFunc(apicurioIDs, func(id codec.SchemaID) bool {
		rest, _ := id.Cut(theirs)
		return bytes.Equal(rest, ours)
	})
}
