package connectorconfig

import (
	"strings"
	"testing"
)

func kafkaConnect(spec string) string {
	return "---\napiVersion: kafka.strimzi.io/v1beta2\nkind: KafkaConnect\nspec: {bootstrapServers: 'k:9092', " + spec + "}\n"
}

func kafkaConnector(config string) string {
	return "---\napiVersion: kafka.strimzi.io/v1beta2\nkind: KafkaConnector\nmetadata: {name: other}\n" +
		"spec: {config: {transforms: r, transforms.r.type: EventRouter, key.converter: String, value.converter: String, " + config + "}}\n"
}

// readWithWorker reads a connector that leaves its converters to the worker.
func readWithWorker(t *testing.T, worker string) (*Spec, *Report, error) {
	t.Helper()
	return readMap(t, map[string]string{"key.converter": absent, "value.converter": absent},
		func(o *Options) { o.Worker, o.WorkerData = "w.yaml", []byte(worker) })
}

func TestWorkerSuppliesConvertersAndOffsetTopic(t *testing.T) {
	t.Parallel()
	const defaultTopic = "connect-cluster-offsets"
	configured := kafkaConnect("config: {key.converter: String, offset.storage.topic: positions}")
	for name, test := range map[string]struct{ worker, keyClass, topic string }{
		"Debezium's image":   {"services: {connect: {environment: {BOOTSTRAP_SERVERS: 'k:9092', OFFSET_STORAGE_TOPIC: positions}}}", classJSON, "positions"},
		"Strimzi's defaults": {kafkaConnect(""), classJSON, defaultTopic},
		"Strimzi's config":   {configured, classString, "positions"},
		"Strimzi's field":    {kafkaConnect("offsetStorageTopic: positions, config: {offset.storage.topic: old}"), classJSON, "positions"},
		"a patch follows":    {configured + kafkaConnect("replicas: 3"), classString, "positions"},
		"two connectors":     {kafkaConnector("") + kafkaConnect("") + kafkaConnector(""), classJSON, defaultTopic},
		"invalid connector":  {kafkaConnector("topics: [a, b]") + kafkaConnect(""), classJSON, defaultTopic},
	} {
		t.Run(name, func(t *testing.T) {
			spec, report, err := readWithWorker(t, test.worker)
			if err != nil {
				t.Fatal(texts(err))
			}
			if spec.Key.Class != test.keyClass || spec.Value.Class != classJSON {
				t.Errorf("got converters %s and %s", spec.Key.Class, spec.Value.Class)
			}
			if topics := entriesOf(report, "offset.storage.topic"); len(topics) == 0 || topics[len(topics)-1].Value != test.topic {
				t.Errorf("got %+v, want %s last", topics, test.topic)
			}
		})
	}
}

func TestUnusableWorkerIsRefused(t *testing.T) {
	t.Parallel()
	for _, worker := range []string{kafkaConnect("config: {key.converter: [String]}"), kafkaConnector("")} {
		if _, _, err := readWithWorker(t, worker); !strings.Contains(texts(err), "key.converter") {
			t.Errorf("%s: got %v, want an error about key.converter", worker, err)
		}
	}
}

func TestRefusalOfAWorkerNamesItsCause(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ name, text, cause string }{
		{"w.yaml", "spec:\n\tconfig: {}\n", "tabs"},
		{"w.yaml", "spec:\n  a: b\n\tc: d\n", "tabs"},
		{"w.yaml", "spec:\n  a: zo\xeb\n", "not UTF-8"},
		{"w.env", "CONNECT_BOOTSTRAP_SERVERS=k:9092\nCONNECT_SSL_KEY_PASSWORD=zo\xeb\n", "not UTF-8"},
		{"w.properties", "key.converter=String\nvalue.converter=\"" + classJSON + "\"\n", "remove the quotes"},
	} {
		_, _, err := readMap(t, map[string]string{"key.converter": absent, "value.converter": absent},
			func(o *Options) { o.Worker, o.WorkerData = test.name, []byte(test.text) })
		if !strings.Contains(texts(err), test.cause) {
			t.Errorf("%q: got %v, want an error with %q", test.text, err, test.cause)
		}
	}
}
