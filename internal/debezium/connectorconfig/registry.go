package connectorconfig

import (
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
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

// UnstableKeys returns a warning if the keys contain a schema id that can vary, and otherwise nil.
func (s *Spec) UnstableKeys() *problem.Error {
	options := kafkaconnect.Options{ApicurioVersion: s.ApicurioVersion, Other: registry.New}
	converter, _ := kafkaconnect.New(s.Key.Class, kafkaconnect.RoleKey, s.Key.Options, options) // the report has its error
	c, ok := converter.(kafkaconnect.Registered)
	if !ok || !c.IDVaries() || c.SchemaID().Header != "" {
		return nil
	}
	settings := "apicurio.registry.use-id=contentId and apicurio.registry.find-latest=false"
	switch delegate(s.Key) {
	case classApicurioAvro:
	case classApicurioJSON:
		settings = "apicurio.registry.find-latest=false, and use version 3 of Apicurio's converters (debezium.apicurio_version)"
	default:
		settings = "use.latest.version=false"
	}
	return &problem.Error{
		Text: "the keys contain a schema id that can change, as at a restart; an aggregate's events then move to another partition and can be read out of order",
		Fix: problem.Plain("to avoid that, use StringConverter for the keys, or set the key converter's " + settings +
			"; either can change the keys once, so check that the consumers can read them and have caught up"),
	}
}

// noteUnstableKeys adds the warning of UnstableKeys to the report.
func (r *reading) noteUnstableKeys() {
	if warning := r.spec.UnstableKeys(); warning != nil {
		derived := &setting{written: "key.converter", value: short(delegate(r.spec.Key)), origin: "its options"}
		r.enter(derived, nil, advised(warning.Text, "", warning.Hint()))
	}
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
