package connectorconfig

import (
	"strings"

	"github.com/walpost/walpost/internal/debezium/registry"
)

// The tables follow the configuration classes of Apicurio's converters 2.6 and 3.3.

const (
	apicurioSerde = "io.apicurio.registry.serde."
	itsProtobuf   = "applies to Apicurio's Protobuf and JSON Schema serializers"
	itsContract   = "applies to apicurio.registry.serde.contract-rules.enabled"
)

// apicurioOptions are those that both converters share.
var apicurioOptions = optionTable{
	"apicurio.registry.url":         anyOption,
	"apicurio.registry.url.version": anyOption,

	// The login and connection of version 3.
	"apicurio.registry.auth.username":               anyOption,
	"apicurio.registry.auth.password":               anyOption,
	"apicurio.registry.auth.service.token.endpoint": anyOption,
	"apicurio.registry.auth.client.id":              anyOption,
	"apicurio.registry.auth.client.secret":          anyOption,
	"apicurio.registry.auth.client.scope":           anyOption,
	"apicurio.registry.tls.truststore.location":     tlsOption,
	"apicurio.registry.tls.truststore.password":     tlsOption,
	"apicurio.registry.tls.truststore.type":         quiet(itsStoreType),
	"apicurio.registry.tls.certificates":            tlsOption,
	"apicurio.registry.tls.keystore.location":       tlsOption,
	"apicurio.registry.tls.keystore.password":       tlsOption,
	"apicurio.registry.tls.keystore.type":           quiet(itsStoreType),
	"apicurio.registry.tls.client-certificate":      tlsOption,
	"apicurio.registry.tls.client-key":              tlsOption,
	"apicurio.registry.tls.trust-all":               flagOption,
	"apicurio.registry.tls.verify-host":             verifyHostOption,
	"apicurio.registry.proxy.host":                  anyOption,
	"apicurio.registry.proxy.port":                  numberOption,
	"apicurio.registry.proxy.username":              anyOption,
	"apicurio.registry.proxy.password":              anyOption,

	// Those of version 2.
	"apicurio.auth.username":               anyOption,
	"apicurio.auth.password":               anyOption,
	"apicurio.auth.realm":                  anyOption,
	"apicurio.auth.service.url":            anyOption,
	"apicurio.auth.service.token.endpoint": anyOption,
	"apicurio.auth.client.id":              anyOption,
	"apicurio.auth.client.secret":          anyOption,
	"apicurio.auth.client.scope":           anyOption,
	"apicurio.registry.request.ssl.*":      registryTLS,
	"apicurio.registry.request.headers.*":  headerOption,

	"apicurio.registry.auto-register": flagOption,
	"apicurio.registry.auto-register.if-exists": valueOf("remove it, so that an existing version is reused",
		"FAIL", "UPDATE", "RETURN", "RETURN_OR_UPDATE", "CREATE_VERSION", "FIND_OR_CREATE_VERSION"),
	"apicurio.registry.canonicalize":    flagOption,
	"apicurio.registry.find-latest":     flagOption,
	"apicurio.registry.cache-latest":    flagOption,
	"apicurio.registry.check-period-ms": numberOption,
	"apicurio.registry.artifact-resolver-strategy": valueOf(topicStrategy, apicurioSerde+"strategy.TopicIdStrategy", apicurioSerde+"strategy.SimpleTopicIdStrategy",
		apicurioSerde+"avro.strategy.RecordIdStrategy", apicurioSerde+"avro.strategy.TopicRecordIdStrategy", apicurioSerde+"avro.strategy.QualifiedRecordIdStrategy"),
	"apicurio.registry.artifact.group-id":        anyOption,
	"apicurio.registry.artifact.artifact-id":     anyOption,
	"apicurio.registry.artifact.version":         onlyDefault("walpost does not write with a fixed version", "use find-latest, or leave it out"),
	"apicurio.registry.artifact.schema.location": quiet("the converter takes the schema from the record"),
	"apicurio.registry.schema-resolver":          onlyDefault("walpost cannot run a Java class that resolves schemas", "remove it", "io.apicurio.registry.resolver.DefaultSchemaResolver"),

	"apicurio.registry.as-confluent":    flagOption,
	"apicurio.registry.headers.enabled": flagOption,
	"apicurio.registry.use-id":          valueOf("use globalId or contentId", "globalId", "contentId"),
	"apicurio.registry.id-handler": valueOf("remove it, or use "+apicurioSerde+"Legacy4ByteIdHandler", apicurioSerde+"DefaultIdHandler", apicurioSerde+"Legacy4ByteIdHandler",
		apicurioSerde+"Default4ByteIdHandler", apicurioSerde+"Legacy8ByteIdHandler", apicurioSerde+"OptimisticFallbackIdHandler"),

	"apicurio.registry.is-key":                     quiet("the converter overwrites it"),
	"apicurio.registry.fault-tolerant-refresh":     quiet(itsRetries),
	"apicurio.registry.retry-count":                quiet(itsRetries),
	"apicurio.registry.retry-backoff-ms":           quiet(itsRetries),
	"apicurio.registry.background-refresh-enabled": quiet(itsCache),
	"apicurio.registry.background-refresh.*":       quiet(itsCache),
	"apicurio.registry.http.adapter":               quiet(itsConnections),
	"apicurio.registry.vertx.instance":             quiet(itsConnections),
	"apicurio.registry.otel.enabled":               quiet(itsTelemetry),
	"apicurio.registry.usage-telemetry.client-id":  quiet(itsTelemetry),
	"apicurio.registry.serde.validation-enabled":   quiet(itsProtobuf),
	"apicurio.registry.serde.send-type-ref":        quiet(itsProtobuf),
	"apicurio.registry.serde.send-indexes":         quiet(itsProtobuf),
	"apicurio.registry.serde.read-type-ref":        quiet(itsReader),
	"apicurio.registry.serde.read-indexes":         quiet(itsReader),
	"apicurio.registry.fallback.*":                 quiet(itsReader),
	"apicurio.registry.deserializer.*":             quiet(itsReader),
}

var apicurioAvroOptions = optionTable{
	"connect.meta.data":            flagOption,
	"avro.namespace":               anyOption,
	"enhanced.avro.schema.support": quiet("applies to Avro enums, which an outbox does not use"),
	"schemas.cache.config":         quiet(itsCache),

	"apicurio.registry.auto-register":                 registersNested,
	"apicurio.registry.dereference-schema":            dereferenceOption,
	"apicurio.registry.serializer.dereference-schema": quiet("applies to how the converter fetches references"),
	"apicurio.registry.avro.encoding":                 valueOf("remove it: BINARY is the default", "BINARY"),
	"apicurio.registry.avro-datum-provider":           valueOf("remove it", apicurioSerde+"avro.DefaultAvroDatumProvider"),
	"apicurio.registry.avro.schema-cache-size":        quiet(itsCache),
	"apicurio.registry.avro.validate-writer-schema":   quiet("walpost always checks that a value fits the registered schema"),
	"apicurio.registry.use-specific-avro-reader":      quiet(itsReader),
	"apicurio.registry.converter.serializer":          onlyDefault("walpost cannot run another Java serializer", "remove it", apicurioSerde+"avro.AvroKafkaSerializer"),
	"apicurio.registry.converter.deserializer":        quiet(itsReader),

	"apicurio.registry.headers.key.globalId.name":    anyOption,
	"apicurio.registry.headers.key.contentId.name":   anyOption,
	"apicurio.registry.headers.value.globalId.name":  anyOption,
	"apicurio.registry.headers.value.contentId.name": anyOption,
	"apicurio.registry.headers.key.*":                quiet("the converter does not write this header"),
	"apicurio.registry.headers.value.*":              quiet("the converter does not write this header"),
	"apicurio.registry.headers.handler": withHeaders(onlyDefault("walpost cannot run a Java class that writes headers", "remove it",
		apicurioSerde+"headers.DefaultHeadersHandler", apicurioSerde+"kafka.headers.DefaultHeadersHandler")),
	"apicurio.registry.use-schema-from-headers": withHeaders(onlyOff("walpost does not take the schema from a record's headers")),

	"apicurio.registry.serde.contract-rules.enabled":           onlyOff("walpost does not run contract rules"),
	"apicurio.registry.serde.contract-rules.fail-on-error":     quiet(itsContract),
	"apicurio.registry.serde.contract-rules.cache.ttl.seconds": quiet(itsContract),
	"apicurio.registry.serde.contract-rules.migration.*":       quiet(itsReader),
}

var apicurioJSONOptions = optionTable{
	"decimal.format":            valueOf("use BASE64 or NUMERIC", "base64", "numeric"),
	"replace.null.with.default": flagOption,
	"schemas.cache.size":        quiet(itsCache),
}

// formerApicurioOptions are those of Apicurio's converters 1.x, with what took their place.
var formerApicurioOptions = map[string]string{
	"apicurio.registry.use.headers":       "apicurio.registry.headers.enabled",
	"apicurio.registry.artifact.strategy": "apicurio.registry.artifact-resolver-strategy",
	"apicurio.registry.artifact-id":       "apicurio.registry.artifact-resolver-strategy",
	"apicurio.registry.global-id":         "apicurio.registry.auto-register=true",
}

// withHeaders is for options that the converter reads only if it writes headers.
func withHeaders(rule optionRule) optionRule {
	return func(o registryOption) verdict {
		const enabled = "apicurio.registry.headers.enabled"
		if o.besideIs(enabled, "false") || o.beside(enabled) == "" && o.apicurio3() {
			return ignored("the converter writes no headers")
		}
		return rule(o)
	}
}

// apicurio3 reports whether walpost reproduces version 3 of the option's converter.
func (o registryOption) apicurio3() bool {
	return registry.ApicurioVersion(o.r.opt.ApicurioVersion, o.all()) == 3
}

// noteApicurioVersion reports that version 2 of the converters is assumed, if Debezium's image contains version 3.
func (r *reading) noteApicurioVersion() {
	assumes2 := func(c ConverterSpec) bool {
		options := map[string]string{}
		for name, value := range c.Options {
			options[strings.TrimPrefix(name, delegateOption+".")] = value
		}
		return c.IsApicurio() && registry.ApicurioVersion(0, options) == 2
	}
	if r.opt.ApicurioVersion == 0 && r.version.atLeast(3, 6) && (assumes2(r.spec.Key) || assumes2(r.spec.Value)) {
		r.enter(&setting{written: "debezium.apicurio_version", value: "2", origin: "default"}, nil, differs(Honoured,
			"walpost assumes version 2 of Apicurio's converters",
			"the images of Debezium 3.6 and later contain version 3, which by default writes a content id before the value",
			"set debezium.apicurio_version to the version that Kafka Connect has, or to 2 to keep the records of a running relay"))
	}
}

// IsApicurio reports whether the converter or its delegate is one of Apicurio's.
func (c ConverterSpec) IsApicurio() bool {
	return delegate(c) == classApicurioAvro || delegate(c) == classApicurioJSON
}

// inlined is the verdict on a converter that registers nested records as references.
func inlined(decision Decision) verdict {
	return differs(decision, "walpost registers a schema with its nested records inline",
		"the converter registers each nested record as an artifact of its own, so the schema's id differs; the Avro bytes are the same",
		"set apicurio.registry.dereference-schema=true to make Debezium do the same")
}

func dereferenceOption(o registryOption) verdict {
	if o.is("false") && o.besideIs("apicurio.registry.auto-register", "true") {
		return inlined(Ignored)
	}
	return ignored("walpost uses schemas with their nested records inline")
}

// registersNested reports the default of version 3, dereference-schema=false, where
// expanded payloads can have nested records.
func registersNested(o registryOption) verdict {
	if o.is("true") && o.apicurio3() && o.beside("apicurio.registry.dereference-schema") == "" &&
		strings.EqualFold(o.r.routerValue("table.expand.json.payload", ""), "true") {
		return inlined(Honoured)
	}
	return flagOption(o)
}
