package connectorconfig

import (
	"strings"
	"testing"
)

func TestProducer(t *testing.T) {
	t.Parallel()
	const p = "producer.override."
	tls := map[string]string{p + "security.protocol": "SSL"}
	pem := map[string]string{p + "security.protocol": "SSL", p + "ssl.truststore.type": "PEM", p + "ssl.keystore.type": "PEM", p + "ssl.keystore.location": "/k.pem"}
	scram := map[string]string{
		p + "security.protocol": "SASL_SSL", p + "sasl.mechanism": "SCRAM-SHA-256",
		p + "sasl.jaas.config": `x.ScramLoginModule required username="u" password="p";`,
	}
	testDecisions(t, []decided{
		{p + "bootstrap.servers", "a:1,SSL://b:2", Honoured, SeveritySame, "", nil},
		{p + "compression.type", "zstd", Honoured, SeveritySame, "", nil},
		{p + "compression.type", "rar", Refused, SeverityRefused, "", nil},
		{p + "acks", "all", Ignored, SeveritySame, "", nil},
		{p + "acks", "1", Ignored, SeverityNote, "all in-sync", nil},
		{p + "acks", "2", Refused, SeverityRefused, "", nil},
		{p + "linger.ms", "5", Ignored, SeverityNote, "", nil},
		{p + "batch.size", "5", Ignored, SeverityNote, "", nil},
		{p + "client.id", "x", Honoured, SeveritySame, "", nil},
		{p + "request.timeout.ms", "5000", Honoured, SeveritySame, "", nil},
		{p + "max.in.flight.requests.per.connection", "1", Honoured, SeveritySame, "", nil},
		{p + "max.in.flight.requests.per.connection", "10", Ignored, SeverityNote, "", nil},
		{p + "max.in.flight.requests.per.connection", "0", Refused, SeverityRefused, "", nil},
		{p + "interceptor.classes", "x.Y", Refused, SeverityRefused, "", nil},
		{p + "interceptor.classes", "io.confluent.monitoring.clients.interceptor.MonitoringProducerInterceptor", Ignored, SeverityNote, "", nil},
		{p + "partitioner.class", "org.apache.kafka.clients.producer.RoundRobinPartitioner", Ignored, SeverityDiffers, "in order", nil},
		{p + "partitioner.class", "com.acme.ByTenant", Refused, SeverityRefused, "", nil},
		{p + "partitioner.ignore.keys", "true", Refused, SeverityRefused, "order", nil},
		{p + "transactional.id", "x", Ignored, SeverityNote, "", nil},
		{p + "key.serializer", serializerString, Refused, SeverityRefused, "", nil},
		{p + "key.serializer", serializerBytes, Ignored, SeveritySame, "", nil},
		{p + "compresion.type", "lz4", Ignored, SeverityNote, `did you mean "producer.override.compression.type"?`, nil},
		{p + "security.protocol", "SSL", Honoured, SeveritySame, "", nil},
		{p + "security.protocol", "TLS", Refused, SeverityRefused, "SASL_SSL", nil},
		{p + "security.protocol", "SASL_SSL", Refused, SeverityRefused, "GSSAPI", nil},
		{p + "security.protocol", "SASL_SSL", Refused, SeverityRefused, "sasl.jaas.config", map[string]string{p + "sasl.mechanism": "PLAIN"}},
		{p + "security.protocol", "SASL_PLAINTEXT", Honoured, SeverityNote, "unencrypted", map[string]string{
			p + "sasl.mechanism": "PLAIN", p + "sasl.jaas.config": `x.PlainLoginModule required username="u" password="p";`,
		}},
		{p + "sasl.mechanism", "GSSAPI", Refused, SeverityRefused, "SCRAM", scram},
		{p + "sasl.mechanism", "PLAIN", Ignored, SeverityNote, "does not use SASL", nil},
		{p + "sasl.jaas.config", `x.ScramLoginModule required username="u" password="p";`, Honoured, SeveritySame, "", scram},
		{p + "sasl.jaas.config", `x.PlainLoginModule required username="u" password="p";`, Refused, SeverityRefused, "ScramLoginModule", scram},
		{p + "sasl.jaas.config", `x.ScramLoginModule required username="u";`, Refused, SeverityRefused, "password is missing", scram},
		{p + "sasl.jaas.config", `nonsense`, Refused, SeverityRefused, "login module", scram},
		{p + "sasl.jaas.config", "x.IAMLoginModule required;", Ignored, SeverityNote, "mechanism that walpost does not support", with2(scram, p+"sasl.mechanism", "GSSAPI")},
		{p + "sasl.client.callback.handler.class", "x", Ignored, SeverityNote, "mechanism that walpost does not support", with2(scram, p+"sasl.mechanism", "GSSAPI")},
		{p + "sasl.login.callback.handler.class", "x", Refused, SeverityRefused, "", nil},
		{p + "sasl.kerberos.service.name", "kafka", Ignored, SeverityNote, "", nil},
		{p + "ssl.truststore.location", "/t.jks", Honoured, SeveritySame, "authorities", tls},
		{p + "ssl.truststore.location", "/t.pem", Honoured, SeveritySame, "", pem},
		{p + "ssl.truststore.location", "/t.jks", Ignored, SeverityNote, "does not use TLS", nil},
		{p + "ssl.keystore.location", "/k.jks", Honoured, SeveritySame, "client certificate", tls},
		{p + "ssl.keystore.location", "/k.pem", Honoured, SeveritySame, "", pem},
		{p + "ssl.key.password", "p", Honoured, SeveritySame, "client key", pem},
		{p + "ssl.key.password", "p", Refused, SeverityRefused, "keytool -keypasswd", map[string]string{p + "security.protocol": "SSL", p + "ssl.keystore.location": "/k.jks", p + "ssl.keystore.password": "q"}},
		{p + "ssl.truststore.password", "p", Honoured, SeveritySame, "store", map[string]string{p + "security.protocol": "SSL", p + "ssl.truststore.location": "/t.jks"}},
		{p + "ssl.truststore.password", "p", Ignored, SeverityNote, "no store", tls},
		{p + "ssl.truststore.certificates", "-----BEGIN", Refused, SeverityRefused, "file", tls},
		{p + "ssl.truststore.certificates", "-----BEGIN CERTIFICATE----- AAAA BBBB -----END CERTIFICATE-----", Honoured, SeveritySame, "authorities", tls},
		{p + "ssl.keystore.key", "x", Ignored, SeverityNote, "does not use TLS", nil},
		{p + "ssl.keystore.key", "x", Refused, SeverityRefused, "private key", tls},
		{p + "ssl.keystore.certificate.chain", "-----BEGIN CERTIFICATE----- AAAA -----END CERTIFICATE-----", Refused, SeverityRefused, "add ssl.keystore.key", tls},
		{p + "ssl.endpoint.identification.algorithm", "", Ignored, SeverityDiffers, "skip_hostname_verify", tls},
		{p + "ssl.endpoint.identification.algorithm", "", Honoured, SeverityNote, "skip_hostname_verify", with2(tls, p+"ssl.truststore.location", "/t.jks")},
		{p + "ssl.endpoint.identification.algorithm", "", Ignored, SeverityNote, "", nil},
		{p + "ssl.endpoint.identification.algorithm", "https", Honoured, SeveritySame, "", tls},
		{p + "ssl.protocol", "TLSv1.3", Ignored, SeverityNote, "", tls},
		{topicCreation + "replication.factor", absent, Honoured, SeverityNote, "creates a missing topic", nil},
		{topicCreation + "replication.factor", "3", Honoured, SeveritySame, "", nil},
		{topicCreation + "partitions", "0", Refused, SeverityRefused, "", nil},
		{topicCreation + "cleanup.policy", "compact", Honoured, SeveritySame, "", nil},
	})
}

// The worker's file can have the client's certificate and key as text. Convert writes no key.
func TestClientCertificateAsText(t *testing.T) {
	t.Parallel()
	const key = "-----BEGIN ENCRYPTED PRIVATE KEY-----\nBBBB\n-----END ENCRYPTED PRIVATE KEY-----\n"
	worker := properties(map[string]string{
		"producer.security.protocol": "SSL", "producer.ssl.keystore.type": "PEM", "producer.ssl.key.password": "p",
		"producer.ssl.keystore.certificate.chain": "-----BEGIN CERTIFICATE----- AAAA -----END CERTIFICATE-----",
		"producer.ssl.keystore.key":               strings.ReplaceAll(key, "\n", " "),
	})
	spec, _, err := readMap(t, nil, func(o *Options) { o.Worker, o.WorkerData = "worker.properties", worker })
	if err != nil {
		t.Fatal(texts(err))
	}
	for option, want := range map[string]string{
		"kafka.tls.cert_file": "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n", "kafka.tls.key_file": key, "kafka.tls.key_password": "p",
	} {
		if got := overlayOf(spec, option); got != want {
			t.Errorf("%s: got %q, want %q", option, got, want)
		}
	}
	var b strings.Builder
	if err := Convert(&b, spec, "c"); err != nil || strings.Contains(b.String(), "BBBB") || !strings.Contains(b.String(), "set key_file") {
		t.Errorf("got %v, %s", err, b.String())
	}
}

func TestConverters(t *testing.T) {
	t.Parallel()
	const v = "value.converter"
	json := map[string]string{v: classJSON}
	confluent := map[string]string{v: classConfluentAvro, v + ".schema.registry.url": "http://r"}
	apicurio := map[string]string{v: classApicurioAvro, v + ".apicurio.registry.url": "http://r"}
	schema := map[string]string{v: classJSONSchema, v + ".schema.registry.url": "http://r"}
	binary := map[string]string{v: classBinary, "value.converter.delegate.converter.type": classJSON}
	testDecisions(t, []decided{
		{v, "StringConverter", Honoured, SeveritySame, "", nil},
		{v, "Json", Honoured, SeveritySame, "JsonConverter", nil},
		{v, classBytes, Honoured, SeveritySame, "", nil},
		{v, classBinary, Honoured, SeveritySame, "", nil},
		{v, classSimple, Refused, SeverityRefused, "only headers", nil},
		{v, "ByteArrayConverter", Refused, SeverityRefused, classBytes, nil},
		{v, classArray, Refused, SeverityRefused, classBinary, nil},
		{v, classArray, Honoured, SeveritySame, "", binary},
		{"header.converter", classArray, Refused, SeverityRefused, classBinary, map[string]string{"header.converter.delegate.converter.type": classJSON}},
		{v, classConfluentAvro, Honoured, SeveritySame, "registry", map[string]string{v + ".schema.registry.url": "http://r"}},
		{v, classConfluentAvro, Refused, SeverityRefused, "schema.registry.url is not set", map[string]string{v + ".apicurio.registry.url": "http://r"}},
		{v, "AvroConverter", Honoured, SeveritySame, "registry", map[string]string{v + ".schema.registry.url": "http://r"}},
		{v, "AvroConverter", Honoured, SeveritySame, "registry", map[string]string{v + ".apicurio.registry.url": "http://r"}},
		{v, "ExtJsonConverter", Honoured, SeveritySame, "registry", map[string]string{v + ".apicurio.registry.url": "http://r"}},
		{"header.converter", classApicurioAvro, Refused, SeverityRefused, "headers", nil},
		{v, classProtobuf, Honoured, SeveritySame, "registry", map[string]string{v + ".schema.registry.url": "http://r"}},
		{v + ".wrapper.for.nullables", "true", Refused, SeverityRefused, "NULL", map[string]string{v: classProtobuf, v + ".schema.registry.url": "http://r"}},
		{v, "io.apicurio.registry.utils.converter.ProtobufConverter", Refused, SeverityRefused, "no released version", nil},
		{v, classJSONSchema, Honoured, SeveritySame, "registry", map[string]string{v + ".schema.registry.url": "http://r"}},
		{v, "JsonSchemaConverter", Refused, SeverityRefused, "schema.registry.url is not set", nil},
		{v + ".object.additional.properties", "false", Honoured, SeveritySame, "", schema},
		{v + ".json.indent.output", "true", Refused, SeverityRefused, "line breaks", schema},
		{v + ".json.fail.invalid.schema", "true", Ignored, SeverityNote, "matches its schema", schema},
		{v, "io.debezium.converters.CloudEventsConverter", Refused, SeverityRefused, "CloudEvents", nil},
		{v, "io.debezium.converters.spi.BinaryDataConverter", Refused, SeverityRefused, "did you mean " + classBinary, nil},
		{v + ".value.subject.name.strategy", "io.confluent.kafka.serializers.subject.RecordNameStrategy", Honoured, SeveritySame, "", confluent},
		{v + ".subject.name.strategy", "x", Ignored, SeverityNote, "no such option", confluent},
		{v + ".schema.registry.basic.auth.user.info", "u:p", Honoured, SeveritySame, "", confluent},
		{v + ".schema.registry.ssl.truststore.location", "/trust.jks", Honoured, SeveritySame, "TLS", confluent},
		{v + ".schema.registry.ssl.engine.factory.class", "x", Refused, SeverityRefused, "", confluent},
		{v + ".bearer.auth.credentials.source", "OAUTHBEARER", Honoured, SeveritySame, "", confluent},
		{v + ".bearer.auth.credentials.source", "CUSTOM", Refused, SeverityRefused, "STATIC_TOKEN", confluent},
		{v + ".request.header.x-team", "a", Honoured, SeveritySame, "header", confluent},
		{v + ".apicurio.auth.client.id", "x", Honoured, SeveritySame, "", apicurio},
		{v + ".apicurio.registry.request.ssl.truststore.location", "/trust.jks", Honoured, SeveritySame, "TLS", apicurio},
		{v + ".apicurio.registry.request.headers.x-team", "a", Honoured, SeveritySame, "header", apicurio},
		{v + ".apicurio.registry.artifact.strategy", "x", Ignored, SeverityNote, "no longer has this option", apicurio},
		{v, "org.apache.kafka.connect.converters.LongConverter", Honoured, SeveritySame, "LongConverter", nil},
		{v, "com.example.Converter", Refused, SeverityRefused, "does not support", nil},
		{v, absent, Refused, SeverityRefused, "assumes no default", nil},
		{"key.converter", absent, Refused, SeverityRefused, "pass the worker's file", nil},
		{"header.converter", absent, Honoured, SeveritySame, "Simple", nil},
		{"header.converter", classBytes, Refused, SeverityRefused, "context headers", nil},
		{"header.converter", classBytes, Honoured, SeveritySame, "", map[string]string{"extended.headers.enabled": "false"}},
		{v + ".schemas.enable", "false", Honoured, SeveritySame, "", json},
		{v + ".schemas.enable", "0", Refused, SeverityRefused, "", json},
		{v + ".decimal.format", "numeric", Honoured, SeveritySame, "", json},
		{v + ".decimal.format", "hex", Refused, SeverityRefused, "", json},
		{v + ".replace.null.with.default", "false", Honoured, SeveritySame, "", json},
		{v + ".schemas.cache.size", "10", Ignored, SeverityNote, "", json},
		{v + ".schema.enable", "false", Ignored, SeverityNote, "schemas.enable", json},
		{v + ".schemas.enable", "false", Ignored, SeverityNote, "no such option", nil},
		{v + ".schemas.enable", "false", Ignored, SeverityNote, "not set in the same file", map[string]string{v: absent}},
		{v + ".converter.encoding", "UTF8", Honoured, SeveritySame, "", nil},
		{v + ".converter.encoding", "ISO-8859-1", Refused, SeverityRefused, "", nil},
		{v + ".delegate.converter.type", classJSON, Honoured, SeveritySame, "", binary},
		{v + ".delegate.converter.type", classBinary, Refused, SeverityRefused, "", binary},
		{v + ".delegate.converter.type.schemas.enable", "false", Honoured, SeveritySame, "", binary},
		{v + ".delegate.schemas.enable", "false", Ignored, SeverityNote, "only with the prefix", binary},
	})
}
