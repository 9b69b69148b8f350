package connectorconfig

import (
	"maps"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/internal/config"
)

// serverBase is a file of Debezium Server that runs as it is.
var serverBase = map[string]string{
	"debezium.sink.type":                              "kafka",
	"debezium.sink.kafka.producer.bootstrap.servers":  "kafka:9092",
	"debezium.sink.kafka.producer.key.serializer":     serializerString,
	"debezium.sink.kafka.producer.value.serializer":   serializerString,
	"debezium.source.connector.class":                 "io.debezium.connector.postgresql.PostgresConnector",
	"debezium.source.topic.prefix":                    "app",
	"debezium.source.database.hostname":               "db",
	"debezium.source.database.user":                   "debezium",
	"debezium.source.database.dbname":                 "shop",
	"debezium.source.plugin.name":                     "pgoutput",
	"debezium.source.publication.autocreate.mode":     "disabled",
	"debezium.source.table.include.list":              "public.outbox",
	"debezium.source.snapshot.mode":                   "no_data",
	"debezium.transforms":                             "outbox",
	"debezium.transforms.outbox.type":                 routerClass,
	"debezium.transforms.outbox.route.topic.regex":    "(?<routedByValue>.*)",
	"debezium.transforms.outbox.route.by.field":       "${ROUTE_BY:aggregatetype}",
	"debezium.transforms.outbox.table.field.event.id": "id",
}

func readServer(keys map[string]string, environ ...string) (*Spec, *Report, error) {
	m := maps.Clone(serverBase)
	for key, value := range keys {
		if value == absent {
			delete(m, key)
			continue
		}
		m[key] = value
	}
	return Read(Options{Config: "application.properties", ConfigData: properties(m), Environ: environ})
}

func TestServer(t *testing.T) {
	t.Parallel()
	spec, _, err := readServer(map[string]string{
		"debezium.transforms.outbox.route.topic.replacement": "$${routedByValue}.events",
		"debezium.format.key":                                "simplestring",
		"debezium.format.schemas.enable":                     "false",
		"debezium.format.header.schemas.enable":              "true",
	}, "ROUTE_BY=region", "DEBEZIUM_SOURCE_DATABASE_HOSTNAME=other", "DEBEZIUM_SOURCE_DATABASE_PASSWORD=hunter2")
	if err != nil {
		t.Fatal(texts(err))
	}
	if !spec.Server || !spec.Router.Server || spec.Router.TopicReplace != "${routedByValue}.events" || spec.Router.RouteByField != "region" {
		t.Errorf("got %+v", spec.Router)
	}
	if d := spec.Database; d.Hostname != "other" || d.Password != "hunter2" {
		t.Errorf("the environment does not replace: got %+v", d)
	}
	want := []ConverterSpec{
		{classString, map[string]string{}}, {classJSON, map[string]string{"schemas.enable": "false"}}, {classJSON, map[string]string{"schemas.enable": "true"}},
	}
	if diff := cmp.Diff(want, []ConverterSpec{spec.Key, spec.Value, spec.Header}); diff != "" {
		t.Errorf("converters differ (-want +got):\n%s", diff)
	}
}

func TestServerKeys(t *testing.T) {
	t.Parallel()
	const producer = "debezium.sink.kafka.producer."
	for _, test := range []struct {
		key, value string
		severity   Severity
		text       string
		also       map[string]string
	}{
		{"debezium.sink.type", "pulsar", SeverityRefused, "only to Kafka", nil},
		{"debezium.source.plugin.name", absent, SeverityDiffers, "takeover --plan", nil},
		{"debezium.transforms", absent, SeverityRefused, "outbox router", nil},
		{"debezium.source.topic.creation.default.replication.factor", "3", SeverityNote, "does not create", nil},
		{"debezium.sink.type", absent, SeverityRefused, "debezium.sink.type=kafka", nil},
		{"debezium.sink.kafka.colour", "x", SeverityNote, "no such option", nil},
		{"debezium.sink.redis.address", "x", SeverityNote, "another sink", nil},
		{"debezium.sink.kafka.wait.message.delivery.timeout.ms", "1", SeverityNote, "", nil},
		{producer + "bootstrap.servers", absent, SeverityRefused, "not set", nil},
		{producer + "key.serializer", absent, SeverityRefused, "StringSerializer", nil},
		{producer + "value.serializer", serializerBytes, SeverityRefused, "incompatible with", nil},
		{producer + "value.serializer", serializerBytes, SeveritySame, "", map[string]string{"debezium.format.value": "jsonbytearray"}},
		{producer + "acks", "1", SeverityNote, "", nil},
		{"debezium.format.value", "avro", SeverityRefused, "schema.registry.url", nil},
		{"debezium.format.value", "avro", SeveritySame, "AvroConverter", map[string]string{"debezium.format.apicurio.registry.url": "http://r", "debezium.format.header": "jsonbytearray"}},
		{"debezium.format.value", "avro", SeverityRefused, "128 and above", map[string]string{"debezium.format.apicurio.registry.url": "http://r"}},
		{"debezium.format.value", "protobuf", SeverityRefused, "schema.registry.url", nil},
		{"debezium.format.value", "cloudevents", SeverityRefused, "format", nil},
		{"debezium.format.value", "binary", SeveritySame, "Binary", map[string]string{producer + "value.serializer": serializerBytes}},
		{"debezium.format.header", "simplestring", SeverityRefused, "clientprovided", nil},
		{"debezium.format.header", "clientprovided", SeveritySame, "Simple", map[string]string{"debezium.format.header.class": classSimple}},
		{"debezium.format.header.class", classSimple, SeveritySame, "Simple", nil},
		{"debezium.format.colour", "x", SeverityNote, "JsonConverter", nil},
		{"debezium.source.key.converter", classString, SeverityNote, "debezium.format.key", nil},
		{"value.converter.schemas.enable", "false", SeverityNote, "debezium.format.value.schemas.enable", nil},
		{"debezium.source.colour", "x", SeverityNote, "no effect", nil},
		{"debezium.source.database.hostnam", "x", SeverityNote, `"debezium.source.database.hostname"`, nil},
		{"debezium.transforms.outbox.route.topic.replacment", "x", SeverityNote, `"debezium.transforms.outbox.route.topic.replacement"`, nil},
		{"debezium.transforms.outbox.table.fields.additional.placement", "p:partition", SeverityNote, "no effect", nil},
		{"debezium.transforms.outbox.table.field.event.timestamp", "at", SeverityNote, "producer's", nil},
		{"debezium.source.offset.storage.file.filename", "x", SeverityNote, "slot", nil},
		{"%dev.debezium.source.topic.prefix", "x", SeverityNote, "dev", nil},
		{"%staging.debezium.source.topic.prefix", "x", SeverityNote, "QUARKUS_PROFILE", nil},
		{"quarkus.debezium.transforms.outbox.table.field.event.key", "k", SeverityRefused, "to debezium.transforms.outbox.table.field.event.key", nil},
		{"quarkus.debezium.slot.name", "s", SeverityRefused, "debezium.source.slot.name", nil},
		{"quarkus.profile", "staging", SeverityDiffers, "", nil},
		{"quarkus.profile", "prod", SeverityNote, "", nil},
		{"quarkus.kubernetes-config.enabled", "true", SeverityDiffers, "", nil},
		{"quarkus.kubernetes-config.enabled", "false", SeverityNote, "", nil},
		{"quarkus.otel.sdk.disabled", "true", SeverityNote, "", nil},
		{"quarkus.kafka.devservices.enabled", "false", SeverityNote, "", nil},
		{"quarkus.config.locations", "more.properties", SeverityDiffers, "", nil},
		{"smallrye.config.locations", "more.properties", SeverityDiffers, "", nil},
		{"quarkus.log.level", "TRACE", SeveritySame, "", nil},
		{"quarkus.http.port", "8081", SeverityNote, "", nil},
		{"quarkus.log.category.x.level", "DEBUG", SeverityNote, "", nil},
	} {
		keys := map[string]string{test.key: test.value}
		for key, value := range test.also {
			keys[key] = value
		}
		_, report, err := readServer(keys)
		if report == nil {
			t.Fatal(err)
		}
		e := entry(t, report, test.key)
		if all := e.Does + "; " + e.Hint.String(); e.Severity != test.severity || !strings.Contains(all, test.text) {
			t.Errorf("%s=%s: got %+v, want %s, %q", test.key, test.value, e, test.severity, test.text)
		}
	}
}

func TestQuarkusVariableIsRefused(t *testing.T) {
	t.Parallel()
	_, report, err := readServer(nil, "QUARKUS_DEBEZIUM_SLOT_NAME=s")
	if e := entry(t, report, "quarkus.debezium.slot.name"); err == nil || e.Decision != Refused {
		t.Errorf("got %+v, %v", e, err)
	}
}

func TestServerOverlay(t *testing.T) {
	t.Parallel()
	spec, _, err := readServer(map[string]string{
		"quarkus.log.level": "FINE", "quarkus.http.port": "8081", "quarkus.log.console.json": "false",
	})
	if err != nil {
		t.Fatal(texts(err))
	}
	for name, want := range map[string]string{
		"log.level": "debug", "admin.listen": ":8081", "log.format": "console", "kafka.brokers": "kafka:9092", "postgres.tables": "public.outbox",
	} {
		if got := overlayOf(spec, name); got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

// What is to be set is said in one form, so that explain can list the variables of many settings.
func TestVariablesThatAreNotSet(t *testing.T) {
	t.Parallel()
	_, report, err := Read(Options{Config: "application.properties", Lenient: true, ConfigData: append(properties(serverBase),
		"debezium.source.database.password=${DB_PASSWORD}\ndebezium.source.database.user=${db.user}\ndebezium.transforms.outbox.route.by.field=${COLUMN}\n"...)})
	if err != nil {
		t.Fatal(texts(err))
	}
	for key, want := range map[string]string{
		"debezium.source.database.password":         "set DB_PASSWORD where walpost runs",
		"debezium.source.database.user":             "set DB_USER where walpost runs",
		"debezium.transforms.outbox.route.by.field": "set COLUMN where walpost runs; if this is a placeholder of the transform, use $${COLUMN}",
	} {
		list := entriesOf(report, key)
		if got := list[len(list)-1].Hint.String(); got != want {
			t.Errorf("%s: got %q, want %q", key, got, want)
		}
	}
}

func TestServerMasksDefaults(t *testing.T) {
	t.Parallel()
	_, report, err := readServer(map[string]string{"debezium.source.database.password": "${DB_PASSWORD:hunter2}"})
	if err != nil {
		t.Fatal(texts(err))
	}
	if e := entry(t, report, "debezium.source.database.password"); e.Value != config.Masked {
		t.Errorf("got %+v", e)
	}
}

// The keys of the profile in force replace the plain ones, wherever they stand.
func TestProfiles(t *testing.T) {
	t.Parallel()
	const file = "%prod.debezium.source.topic.prefix=b\n%{dev,test}.debezium.source.topic.prefix=c\n"
	for profile, want := range map[string]string{"": "b", "test": "c", "other": "app"} {
		spec, _, err := Read(Options{
			Config: "application.properties", ConfigData: append([]byte(file), properties(serverBase)...), Environ: []string{"QUARKUS_PROFILE=" + profile},
		})
		if err != nil {
			t.Fatal(texts(err))
		}
		if got := spec.Router.TopicPrefix; got != want {
			t.Errorf("profile %q: got %q, want %q", profile, got, want)
		}
	}
}

// Docker Compose puts a default in place of a variable, also one with a variable or a dollar in it.
func TestDefaultsOfCompose(t *testing.T) {
	t.Parallel()
	var settings strings.Builder
	for _, p := range mapPairs(serverBase) {
		if p.key != "debezium.source.database.password" {
			settings.WriteString("      " + strings.ToUpper(strings.ReplaceAll(p.key, ".", "_")) + ": " + quoted(p.value) + "\n")
		}
	}
	for value, want := range map[string]string{
		"${DBZ_PASSWORD:-${POSTGRES_PASSWORD}}":                     "hunter2",
		"${DBZ_PASSWORD:-${OTHER:-x}}":                              "x",
		"${DBZ_PASSWORD:-${OTHER:-${POSTGRES_PASSWORD}}}":           "hunter2",
		"${DBZ_PASSWORD:-${OTHER:-${ANOTHER:-$POSTGRES_PASSWORD}}}": "hunter2",
		"${DBZ_PASSWORD:-pa$$word}":                                 "pa$word",
		"${POSTGRES_PASSWORD:-pa$$word}":                            "hunter2",
	} {
		text := "services:\n  debezium:\n    environment:\n" + settings.String() + "      DEBEZIUM_SOURCE_DATABASE_PASSWORD: " + value + "\n"
		spec, _, err := Read(Options{Config: "compose.yaml", ConfigData: []byte(text), Environ: []string{"POSTGRES_PASSWORD=hunter2"}})
		if err != nil {
			t.Errorf("%s: %s", value, texts(err))
		} else if spec.Database.Password != want {
			t.Errorf("%s: got %q, want %q", value, spec.Database.Password, want)
		}
	}
}

// TestVariablesOfAShell: a shell replaces variables in double quotes and without quotes, Docker in neither.
func TestVariablesOfAShell(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		`export DEBEZIUM_SOURCE_A="$DB_USER"`:                   "${DB_USER}",
		`export DEBEZIUM_SOURCE_A="${DB_USER:-cdc}" # the role`: "${DB_USER:cdc}",
		`export DEBEZIUM_SOURCE_A=$DB_USER`:                     "${DB_USER}",
		`DEBEZIUM_SOURCE_A="$DB_USER"`:                          "${DB_USER}",
		`DEBEZIUM_SOURCE_A=pa$word`:                             "pa$word",
		`export DEBEZIUM_SOURCE_A='pa$word'`:                    "pa$word",
		`export DEBEZIUM_SOURCE_A="u=\"a\" \\ \${b}"`:           `u="a" \ ${b}`,
		`export DEBEZIUM_SOURCE_A="$(cat /run/secrets/db)"`:     "${DEBEZIUM_SOURCE_A}",
		"export CONNECT_A=`hostname`":                           "${env:CONNECT_A}",
		`export CONNECT_A="$HOST:9092"`:                         "${env:HOST}:9092",
	} {
		e := environment{}
		e.readFile([]byte(text + "\n"))
		if got := e.byName["DEBEZIUM_SOURCE_A"] + e.byName["CONNECT_A"]; got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}
