package debezium

import (
	"testing"

	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/debezium/column"
	"github.com/walpost/walpost/internal/debezium/connectorconfig"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/debezium/registry"
	"github.com/walpost/walpost/internal/debezium/transform"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	fake "github.com/walpost/walpost/internal/testkit/registry"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot/catalog"
)

// registryConverter returns a converter of a registry at url. Options are names and values.
func registryConverter(class, url string, options ...string) connectorconfig.ConverterSpec {
	all := map[string]string{"schema.registry.url": url, "apicurio.registry.url": url}
	for i := 0; i < len(options); i += 2 {
		all[options[i]] = options[i+1]
	}
	return connectorconfig.ConverterSpec{Class: class, Options: all}
}

func asDelegate(c connectorconfig.ConverterSpec) connectorconfig.ConverterSpec {
	options := map[string]string{"delegate.converter.type": c.Class}
	for name, value := range c.Options {
		options["delegate.converter.type."+name] = value
	}
	return connectorconfig.ConverterSpec{Class: kafkaconnect.ClassDebeziumBinaryData, Options: options}
}

func TestI11WhereSchemaIDsVary(t *testing.T) {
	t.Parallel()
	const url, oidBytea, oidText = "http://127.0.0.1:1", 17, 25
	global := registryConverter(registry.ClassApicurioAvro, url, "apicurio.registry.auto-register", "true")
	for name, test := range map[string]struct {
		converter connectorconfig.ConverterSpec
		payload   uint32
		varies    bool
	}{
		"Confluent registers":       {registryConverter(registry.ClassConfluentAvro, url, "use.latest.version", "true"), oidText, false},
		"Confluent looks up":        {registryConverter(registry.ClassConfluentAvro, url, "auto.register.schemas", "false"), oidText, false},
		"Confluent's latest":        {registryConverter(registry.ClassConfluentAvro, url, "auto.register.schemas", "false", "use.latest.version", "true"), oidText, true},
		"global ids":                {global, oidText, true},
		"global ids around bytes":   {global, oidBytea, true},
		"content ids":               {registryConverter(registry.ClassApicurioAvro, url, "apicurio.registry.use-id", "contentId"), oidText, false},
		"the latest content id":     {registryConverter(registry.ClassApicurioAvro, url, "apicurio.registry.use-id", "contentId", "apicurio.registry.find-latest", "true"), oidText, true},
		"a delegate converts text":  {asDelegate(global), oidText, true},
		"the application's own ids": {asDelegate(global), oidBytea, false},
	} {
		spec := &connectorconfig.Spec{
			Key: connectorconfig.ConverterSpec{Class: kafkaconnect.ClassString}, Value: test.converter,
			Header: connectorconfig.ConverterSpec{Class: kafkaconnect.ClassSimpleHeader},
		}
		spec.Router.TopicPrefix = "app"
		adopted := &adoptedTables{known: [][]column.Info{{{Name: "payload", Type: column.TypeInfo{OID: test.payload}}, {Name: "checksum", Type: column.TypeInfo{OID: oidBytea}}}}}
		tr, err := newTranslator(Options{Config: &pgx.ConnConfig{}, Spec: spec, Log: zap.NewNop()}, adopted, false)
		must.OK(t, err)
		if ids := tr.SchemaIDs(); ids.All == (codec.SchemaIDs{}) || (ids.Varying == ids.All) != test.varies {
			t.Errorf("%s: %+v", name, ids)
		}
	}
}

func TestI11WhereSchemaIDsAreRedundant(t *testing.T) {
	t.Parallel()
	const url = "http://127.0.0.1:1"
	avro := registryConverter(registry.ClassApicurioAvro, url, "apicurio.registry.auto-register", "true")
	extended := registryConverter(registry.ClassApicurioJSON, url, "apicurio.registry.auto-register", "true")
	latestJSON := registryConverter(registry.ClassJSONSchema, url, "auto.register.schemas", "false", "use.latest.version", "true")
	for name, test := range map[string]struct {
		converter         connectorconfig.ConverterSpec
		version           string
		expand, redundant bool
	}{
		"Avro text":            {converter: avro, redundant: true},
		"expanded Avro":        {converter: avro, expand: true},
		"expanded JSON":        {converter: extended, expand: true, redundant: true},
		"expanded JSON Schema": {converter: latestJSON, expand: true, redundant: true},
		"a version column":     {converter: extended, version: "version"},
		"a fixed id":           {converter: registryConverter(registry.ClassConfluentAvro, url)},
	} {
		spec := &connectorconfig.Spec{
			Key: connectorconfig.ConverterSpec{Class: kafkaconnect.ClassString}, Value: test.converter,
			Header: connectorconfig.ConverterSpec{Class: kafkaconnect.ClassSimpleHeader},
		}
		spec.Router.TopicPrefix = "app"
		spec.Router.ExpandJSON = test.expand
		spec.Router.FieldEventSchemaVersion = test.version
		tr, err := newTranslator(Options{Config: &pgx.ConnConfig{}, Spec: spec, Log: zap.NewNop()}, &adoptedTables{}, false)
		must.OK(t, err)
		if ids := tr.SchemaIDs(); (ids.Redundant == ids.All) != test.redundant {
			t.Errorf("%s: %+v", name, ids)
		}
	}
}

// TestLookAheadLeavesNoTrace checks that the made-up rows of TopicsOfRows register nothing, and name no envelope of the stream.
func TestLookAheadLeavesNoTrace(t *testing.T) {
	t.Parallel()
	schemas := fake.Start(nil)
	t.Cleanup(schemas.Close)
	tr, dsn, err := startTranslator(t, func(o *Options) {
		o.Spec.Key = registryConverter(registry.ClassApicurioJSON, schemas.URL, "apicurio.registry.auto-register", "true")
		o.Spec.Value = connectorconfig.ConverterSpec{Class: kafkaconnect.ClassJSON}
		o.Spec.Router.Placement = "type:envelope"
		o.Spec.Router.After = []transform.Config{step("org.apache.kafka.connect.transforms.RegexRouter", "regex", "(.*)", "replacement", "shop.$1")}
	}, "insert into out values (gen_random_uuid(), 'payment', 1, 'x', '{}')")
	must.OK(t, err)
	outbox, err := Start(t.Context(), tr.opt)
	must.OK(t, err)
	def, err := catalog.FindTable(t.Context(), testkit.Connect(t, dsn), catalog.Table{Schema: "public", Name: "out"})
	must.OK(t, err)
	topics, err := outbox.Predecessor.TopicsOfRows(t.Context(), []*catalog.Definition{def})
	if err != nil || len(topics) != 1 || len(schemas.Schemas()) > 0 {
		t.Fatalf("topics %v, schemas %v, %v", topics, schemas.Schemas(), err)
	}

	stream, err := outbox.Mapping.(*connector).stream()
	must.OK(t, err)
	var values []string
	for _, translator := range []*Translator{tr, stream} {
		change := row(t, dsn, "out", "order")
		compiled, err := translator.Compile(t.Context(), change.Relation, 0)
		must.OK(t, err)
		var rec sink.Record
		_, err = compiled.Record(change, &rec)
		must.OK(t, err)
		values = append(values, string(rec.Value))
	}
	if values[0] != values[1] {
		t.Errorf("after the look-ahead, the value is %s instead of %s", values[1], values[0])
	}
}
