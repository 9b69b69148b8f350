package main

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"

	"github.com/walpost/walpost/internal/testkit/registry"
)

const kafkaConnect = "org.apache.kafka.connect."

// format is one connector file, which walpost and Debezium both run.
type format struct {
	walpost, debezium string // the names of their drains
	avro, expanded    bool
}

var formats = []format{
	{byText, "Debezium, text", false, false},
	{byAvro, "Debezium, Avro", true, false},
	{byExpandedJSON, "Debezium, expanded, JSON", false, true},
	{byExpandedAvro, "Debezium, expanded, Avro", true, true},
}

// formatDrainers are walpost with each file, and then Debezium if it is wanted.
func formatDrainers(debezium bool) (names []string) {
	for _, f := range formats {
		names = append(names, f.walpost)
	}
	for _, f := range formats {
		if debezium {
			names = append(names, f.debezium)
		}
	}
	return names
}

// drainFormat drains with a format's connector file, and with a schema registry of its own. Avro is
// Apicurio's converter, because Confluent's is not on Maven Central.
func (r *rig) drainFormat(ctx context.Context, j job, d *Drain, f format) error {
	more := map[string]string{
		"key.converter": kafkaConnect + "storage.StringConverter", "value.converter": kafkaConnect + "storage.StringConverter",
	}
	switch {
	case f.avro:
		schemas := registry.Start(nil)
		defer schemas.Close()
		more["value.converter"] = "io.apicurio.registry.utils.converter.AvroConverter"
		more["value.converter.apicurio.registry.url"] = schemas.URL + "/apis/registry/v2"
		more["value.converter.apicurio.registry.auto-register"] = "true"
		more["value.converter.apicurio.registry.headers.enabled"] = "false" // the schema's id precedes the value, as with Confluent's
	case f.expanded:
		more["value.converter"], more["value.converter.schemas.enable"] = kafkaConnect+"json.JsonConverter", "false"
	}
	if f.expanded {
		more["transforms.outbox.table.expand.json.payload"] = "true"
	}
	if j.consumer == f.debezium {
		return r.drainDebezium(ctx, j, d, more)
	}
	return r.drainKafka(ctx, j, d, func(name string) (*walpost, error) {
		if j.consumer == f.otherName() {
			return r.otherBuild().startConnector(ctx, j, name, more)
		}
		return r.startConnector(ctx, j, name, more)
	})
}

// startConnector runs the product with a connector's configuration.
func (r *rig) startConnector(ctx context.Context, j job, topicName string, more map[string]string) (*walpost, error) {
	config, err := r.connector(j.slot, topicName, more)
	if err != nil {
		return nil, err
	}
	content, err := json.Marshal(config)
	if err != nil {
		return nil, err
	}
	file := filepath.Join(r.dir.Path, j.slot+"-connector.json")
	if err := os.WriteFile(file, content, 0o600); err != nil {
		return nil, err
	}
	return r.launch(ctx, topicName, []string{"--debezium", file, "--brokers", strings.Join(r.cluster.Addr(), ",")})
}
