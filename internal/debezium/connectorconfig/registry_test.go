package connectorconfig

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

// TestEveryRegistryOption fails for an option of a converter that has no rule.
func TestEveryRegistryOption(t *testing.T) {
	t.Parallel()
	list, err := os.ReadFile("testdata/registry-options.tsv")
	must.OK(t, err)
	classes := map[string][]string{
		"confluent": {classConfluentAvro, classJSONSchema, classProtobuf},
		"avro":      {classConfluentAvro}, "json": {classJSONSchema}, "protobuf": {classProtobuf}, "apicurio": {classApicurioAvro},
	}
	for _, line := range strings.Split(strings.TrimSpace(string(list)), "\n")[1:] {
		kind, option, _ := strings.Cut(line, "\t")
		if classes[kind] == nil {
			t.Fatalf("no class for %q", line)
		}
		for _, class := range classes[kind] {
			if findOption(class, option) == nil {
				t.Errorf("%s: %s has no rule", class, option)
			}
		}
	}
}

// valueConverter gives the keys of a value converter; options are NAME=VALUE.
func valueConverter(class string, options ...string) map[string]string {
	keys := map[string]string{"value.converter": class}
	for _, option := range options {
		name, value, _ := strings.Cut(option, "=")
		keys["value.converter."+name] = value
	}
	return keys
}

func TestRegistryOptions(t *testing.T) {
	t.Parallel()
	const (
		v, a     = "value.converter.", "value.converter.apicurio.registry."
		url      = "schema.registry.url=http://r"
		inHeader = confluentSerializers + "schema.id.HeaderSchemaIdSerializer"
	)
	avro := valueConverter(classConfluentAvro, url)
	lookup := valueConverter(classConfluentAvro, url, "auto.register.schemas=false")
	second := valueConverter(classApicurioAvro, "apicurio.registry.url=http://r/apis/registry/v2", "apicurio.registry.auto-register=true")
	third := valueConverter(classApicurioAvro, "apicurio.registry.url=http://r/apis/registry/v3")
	nested := valueConverter(classApicurioAvro, "apicurio.registry.url=http://r/apis/registry/v3")
	nested["transforms.outbox.table.expand.json.payload"] = "true"
	testDecisions(t, []decided{
		{v + "option.of.tomorrow", "x", Ignored, SeverityDiffers, "does not know", avro},
		{a + "option-of-tomorrow", "x", Ignored, SeverityDiffers, "does not know", third},
		{v + "use.latest.versions", "true", Ignored, SeverityDiffers, `did you mean "value.converter.use.latest.version"`, avro},
		{v + "schemas.enable", "false", Ignored, SeverityNote, "no such option", avro},
		{v + "schema.registry.url", "http://r", Ignored, SeverityNote, "no such option", third},

		{v + "value.schema.id.serializer", inHeader, Refused, SeverityRefused, "header", avro},
		{v + "key.schema.id.serializer", inHeader, Ignored, SeverityNote, "only the key converter", avro},
		{v + "value.schema.id.serializer", confluentSerializers + "schema.id.PrefixSchemaIdSerializer", Ignored, SeveritySame, "default", avro},
		{v + "context.name.strategy", "com.example.Contexts", Refused, SeverityRefused, "context", avro},
		{v + "value.subject.name.strategy", confluentSerializers + "subject.AssociatedNameStrategy", Honoured, SeveritySame, "", avro},
		{v + "use.latest.with.metadata", "major=1", Refused, SeverityRefused, "metadata", lookup},
		{v + "use.latest.with.metadata", "major=1", Ignored, SeverityNote, "auto.register.schemas", avro},
		{v + "use.schema.guid", "0-1", Refused, SeverityRefused, "fixed", lookup},
		{v + "use.schema.id", "3", Refused, SeverityRefused, "fixed", lookup},
		{v + "use.schema.id", "-1", Ignored, SeveritySame, "default", lookup},
		{v + "validation.rules.execution", "AFTER_DOMAIN_RULES", Refused, SeverityRefused, "validation", lookup},
		{v + "rule.executors._default_.param.secret", "s", Refused, SeverityRefused, "rules", avro},
		{v + "rule.executors.check.class", "a.B", Refused, SeverityRefused, "rules", avro},
		{v + "schema.registry.ssl.endpoint.identification.algorithm", "", Ignored, SeverityDiffers, "truststore", avro},
		{v + "rule.actions", "dlq", Ignored, SeverityDiffers, "quarantined", avro},
		{v + "rule.executors.check.disabled", "true", Honoured, SeveritySame, "", avro},
		{v + "proxy.host", "proxy", Honoured, SeveritySame, "", avro},
		{v + "schema.registry.proxy.port", "3128", Honoured, SeveritySame, "", avro},
		{v + "proxy.port", "http", Refused, SeverityRefused, "number", avro},
		{v + "basic.auth.credentials.source", "SASL_INHERIT", Refused, SeverityRefused, "USER_INFO", avro},
		{v + "ssl.truststore.location", "/t.jks", Ignored, SeverityNote, "schema.registry.ssl.truststore.location", avro},
		{v + "ssl.truststore.location", "/t.jks", Honoured, SeveritySame, "TLS", valueConverter(classConfluentAvro, url, "bearer.auth.credentials.source=OAUTHBEARER")},
		{v + "ignore.default.for.nullables", "true", Honoured, SeveritySame, "", valueConverter(classProtobuf, url)},
		{v + "json.fail.invalid.schema", "true", Ignored, SeverityDiffers, "validate", valueConverter(classJSONSchema, url, "auto.register.schemas=false", "use.latest.version=true")},

		{a + "auth.username", "u", Honoured, SeveritySame, "", third},
		{a + "tls.truststore.location", "/t.jks", Honoured, SeveritySame, "TLS", third},
		{a + "tls.truststore.location", "classpath:t.jks", Refused, SeverityRefused, "class path", third},
		{a + "auto-register.if-exists", "FIND_OR_CREATE_VERSION", Honoured, SeveritySame, "", third},
		{a + "serde.contract-rules.enabled", "true", Refused, SeverityRefused, "rules", third},
		{a + "schema-resolver", "com.example.Resolver", Refused, SeverityRefused, "Java", third},
		{a + "converter.serializer", apicurioSerde + "avro.AvroKafkaSerializer", Ignored, SeveritySame, "default", second},
		{a + "headers.handler", "com.example.Headers", Refused, SeverityRefused, "Java", second},
		{a + "headers.handler", "com.example.Headers", Ignored, SeverityNote, "no headers", third},
		{a + "headers.value.globalId.name", "schema", Honoured, SeveritySame, "", second},
		{a + "dereference-schema", "false", Ignored, SeverityDiffers, "inline", second},
		{a + "auto-register", "true", Honoured, SeverityDiffers, "inline", nested},
		{a + "auto-register", "true", Honoured, SeveritySame, "", third},
		{v + "avro.namespace", "com.example", Honoured, SeveritySame, "", third},
	})
}

// Debezium Server gives an option without key. or value. to every converter.
func TestRegistryOptionsOfServer(t *testing.T) {
	t.Parallel()
	const file = `debezium.sink.type=kafka
debezium.source.connector.class=io.debezium.connector.postgresql.PostgresConnector
debezium.format.key=json
debezium.format.value=avro
debezium.format.schema.registry.url=http://r
debezium.format.value.auto.register.schemas=false
debezium.format.use.schema.guid=0-1
debezium.format.option.of.tomorrow=x
`
	_, report, err := Read(Options{Config: "application.properties", ConfigData: []byte(file), ReadFile: files{}.read})
	if report == nil {
		t.Fatal(err)
	}
	for key, want := range map[string]Severity{"use.schema.guid": SeverityRefused, "option.of.tomorrow": SeverityDiffers} {
		if e := entry(t, report, serverFormat+key); e.Severity != want {
			t.Errorf("%s: got %s, want %s", key, e.Severity, want)
		}
	}
}

func TestRegistrySecretsAreMasked(t *testing.T) {
	t.Parallel()
	options := []string{"apicurio.registry.url=http://r"}
	for _, name := range []string{"auth.password", "auth.client.secret", "tls.client-key", "tls.keystore.password", "proxy.password"} {
		options = append(options, "apicurio.registry."+name+"=swordfish")
	}
	spec, report, err := readMap(t, valueConverter(classApicurioAvro, options...))
	must.OK(t, err)
	var converted strings.Builder
	must.OK(t, Convert(&converted, spec, "c.properties"))
	if shown := fmt.Sprintf("%+v", report.Entries) + converted.String(); strings.Contains(shown, "swordfish") {
		t.Errorf("got %s", shown)
	}
}

func TestApicurioVersion(t *testing.T) {
	t.Parallel()
	const second, third = "apicurio.registry.url=http://r/apis/registry/v2", "apicurio.registry.url=http://r/apis/registry/v3"
	for name, test := range map[string]struct {
		keys     map[string]string
		debezium string
		set      int
		assumed  bool
	}{
		"unset":          {valueConverter(classApicurioAvro, second), "", 0, true},
		"as a delegate":  {valueConverter(classBinary, delegateOption+"="+classApicurioJSON, delegateOption+"."+second), "3.7", 0, true},
		"an older image": {valueConverter(classApicurioAvro, second), "3.5", 0, false},
		"the URL tells":  {valueConverter(classApicurioAvro, third), "", 0, false},
		"set":            {valueConverter(classApicurioAvro, second), "", 3, false},
		"Confluent":      {valueConverter(classConfluentAvro, "schema.registry.url=http://r"), "", 0, false},
	} {
		spec, report, err := readMap(t, test.keys, func(o *Options) { o.Version, o.ApicurioVersion = test.debezium, test.set })
		must.OK(t, err)
		if found := entriesOf(report, "debezium.apicurio_version"); (len(found) == 1 && found[0].Severity == SeverityDiffers) != test.assumed {
			t.Errorf("%s: %+v", name, found)
		}
		var converted strings.Builder
		must.OK(t, Convert(&converted, spec, "c"))
		if strings.Contains(converted.String(), "apicurio_version: 3\n") != (test.set == 3) {
			t.Errorf("%s: converted to\n%s", name, &converted)
		}
	}
	if _, _, err := Read(Options{Config: "c.properties", ConfigData: properties(base), ApicurioVersion: 4}); err == nil {
		t.Error("version 4 is accepted")
	}
}

func TestTraceContextFormat(t *testing.T) {
	t.Parallel()
	for format, differs := range map[string]bool{"properties": false, "json": true} {
		_, report, err := readMap(t, map[string]string{
			"transforms": "trace,outbox", "transforms.trace.type": "io.debezium.transforms.tracing.ActivateTracingSpan",
			"transforms.trace.tracing.span.context.format": format,
		}, func(o *Options) { o.TraceColumn = "tracingspancontext" })
		must.OK(t, err)
		if e := entry(t, report, "transforms.trace.tracing.span.context.format"); e.Decision != Honoured {
			t.Errorf("%s: %+v", format, e)
		}
		if e := entry(t, report, "transforms.trace.type"); (e.Severity == SeverityDiffers) != differs {
			t.Errorf("%s: %+v", format, e)
		}
	}
}

func TestUnstableKeys(t *testing.T) {
	t.Parallel()
	const apicurio, confluent = "apicurio.registry.url=http://r/apis/registry/v2", "schema.registry.url=http://r"
	const inBytes, lookUp = "apicurio.registry.headers.enabled=false", "auto.register.schemas=false"
	for name, test := range map[string]struct {
		keys     map[string]string
		version  int
		unstable bool
	}{
		"a global id":            {valueConverter(classApicurioAvro, apicurio, inBytes), 2, true},
		"a content id":           {valueConverter(classApicurioAvro, apicurio, inBytes, "apicurio.registry.use-id=contentId"), 2, false},
		"in a header":            {valueConverter(classApicurioAvro, apicurio), 2, false},
		"JSON of version 2":      {valueConverter(classApicurioJSON, apicurio), 2, true},
		"JSON of version 3":      {valueConverter(classApicurioJSON, apicurio), 3, false},
		"the latest version":     {valueConverter(classConfluentAvro, confluent, lookUp, "use.latest.version=true"), 0, true},
		"the value's own schema": {valueConverter(classConfluentAvro, confluent, lookUp), 0, false},
	} {
		keys := make(map[string]string)
		for key, value := range test.keys {
			keys["key"+strings.TrimPrefix(key, "value")] = value
		}
		spec, report, err := readMap(t, keys, func(o *Options) { o.ApicurioVersion = test.version })
		must.OK(t, err)
		warns := slices.ContainsFunc(report.Entries, func(e Entry) bool { return e.Key == "key.converter" && e.NeedsAttention() })
		if warns != test.unstable || (spec.UnstableKeys() != nil) != test.unstable {
			t.Errorf("%s: the report warns: %t; %v", name, warns, spec.UnstableKeys())
		}
	}
}
