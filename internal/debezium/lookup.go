package debezium

import (
	"github.com/walpost/walpost/internal/debezium/connectorconfig"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// ForLookup returns a connector that registers no schema. Its records have the topics, keys and ids of spec's.
// Their values may differ, so that they need no schema registry.
func ForLookup(spec *connectorconfig.Spec) *connectorconfig.Spec {
	lookup := *spec
	lookup.RegistersNothing = true
	if _, err := kafkaconnect.New(spec.Value.Class, kafkaconnect.RoleValue, spec.Value.Options, kafkaconnect.Options{}); err != nil {
		lookup.Value = connectorconfig.ConverterSpec{Class: kafkaconnect.ClassJSON}
	}
	return &lookup
}
