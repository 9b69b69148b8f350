package debezium

import (
	"maps"

	"github.com/walpost/walpost/internal/debezium/connectorconfig"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// ForLookup returns a connector that registers no schema. Its records have the topics, keys and headers of spec's,
// but may have other values.
func ForLookup(spec *connectorconfig.Spec) *connectorconfig.Spec {
	lookup := *spec
	if needsRegistry(spec.Value, kafkaconnect.RoleValue) {
		lookup.Value = connectorconfig.ConverterSpec{Class: kafkaconnect.ClassJSON}
	}
	if needsRegistry(spec.Key, kafkaconnect.RoleKey) {
		lookup.Key.Options = map[string]string{}
		maps.Copy(lookup.Key.Options, spec.Key.Options)
		lookup.Key.Options["auto.register.schemas"] = "false"
		lookup.Key.Options["apicurio.registry.auto-register"] = "false"
	}
	return &lookup
}

// needsRegistry reports whether a converter is not one of Kafka Connect's own.
func needsRegistry(c connectorconfig.ConverterSpec, role kafkaconnect.Role) bool {
	_, err := kafkaconnect.New(c.Class, role, c.Options, kafkaconnect.Options{})
	return err != nil
}
