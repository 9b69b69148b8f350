package connectorconfig

import (
	"strings"

	"github.com/walpost/walpost/internal/debezium/registry"
)

// The converters that keep their schemas in a registry.
const (
	classApicurioAvro  = registry.ClassApicurioAvro
	classApicurioJSON  = registry.ClassApicurioJSON
	classConfluentAvro = registry.ClassConfluentAvro
	classProtobuf      = registry.ClassProtobuf
	classJSONSchema    = registry.ClassJSONSchema
)

func usesRegistry(class string) bool {
	return class == classApicurioAvro || class == classApicurioJSON || ofConfluent(class)
}

func ofConfluent(class string) bool {
	return class == classConfluentAvro || class == classProtobuf || class == classJSONSchema
}

// needRegistry decides about a class by whether an address of its registry is there.
func (r *reading) needRegistry(class string, has func(option string) bool) verdict {
	option := "apicurio.registry.url"
	if ofConfluent(class) {
		option = "schema.registry.url"
	}
	if !has(option) {
		return refused("it needs a schema registry, and "+option+" is not set", "add "+option+" to its options")
	}
	return same("same output as " + short(class) + ", with schemas in the registry")
}

// foreign says why there is nothing in walpost for a class.
func foreign(class string) string {
	lower := strings.ToLower(class)
	switch {
	case strings.Contains(lower, "apicurio") && strings.Contains(lower, "protobuf"):
		return "no released version of Apicurio's converters has this class, so Kafka Connect does not accept it"
	case strings.Contains(lower, "cloudevents"):
		return "walpost does not support this CloudEvents converter; after the router, Debezium's converter writes null for every event unless HeaderFrom$Value precedes the router and metadata.source=header is set"
	case strings.Contains(lower, "amazonaws"):
		return "walpost does not support the Glue schema registry"
	}
	return ""
}
