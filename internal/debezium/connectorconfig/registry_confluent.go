package connectorconfig

import "strings"

// The tables follow the configuration classes of Confluent's converters 8.5.

const (
	confluentSerializers = "io.confluent.kafka.serializers."
	noReferences         = "there are no references to other schemas"
	otherSchemas         = "walpost generates schemas only with this option disabled"
	latestHint           = "use use.latest.version, or leave it out"
)

// confluentClientOptions are those of the REST client, which also reads them after
// "schema.registry.".
var confluentClientOptions = optionTable{
	"proxy.host": anyOption,
	"proxy.port": numberOption,

	"basic.auth.credentials.source":   valueOf("use USER_INFO and the credentials in basic.auth.user.info", "USER_INFO", "URL", ""),
	"basic.auth.user.info":            anyOption,
	"bearer.auth.credentials.source":  valueOf("use STATIC_TOKEN and the token in bearer.auth.token, or OAUTHBEARER", "STATIC_TOKEN", "OAUTHBEARER", ""),
	"bearer.auth.token":               anyOption,
	"bearer.auth.issuer.endpoint.url": anyOption,
	"bearer.auth.client.id":           anyOption,
	"bearer.auth.client.secret":       anyOption,
	"bearer.auth.scope":               anyOption,
	"bearer.auth.logical.cluster":     anyOption,
	"bearer.auth.identity.pool.id":    anyOption,

	"bearer.auth.scope.claim.name":            quiet("walpost does not inspect tokens"),
	"bearer.auth.sub.claim.name":              quiet("walpost does not inspect tokens"),
	"bearer.auth.cache.expiry.buffer.seconds": quiet(itsConnections),
	"bearer.auth.custom.provider.class":       quiet("only the credentials source CUSTOM reads it"),
	"bearer.auth.uami.*":                      quiet("only the credentials source UAMI reads it"),
	"sasl.*":                                  quiet("only the credentials sources that inherit from SASL read it"),

	"url.randomize":                 quiet("all addresses lead to the same registry; walpost tries them in order"),
	"use.apache.http.client":        quiet(itsConnections),
	"http.connect.timeout.ms":       quiet(itsConnections),
	"http.read.timeout.ms":          quiet(itsConnections),
	"max.retries":                   quiet(itsRetries),
	"retries.wait.ms":               quiet(itsRetries),
	"retries.max.wait.ms":           quiet(itsRetries),
	"missing.cache.size":            quiet(itsCache),
	"missing.id.cache.ttl.sec":      quiet(itsCache),
	"missing.version.cache.ttl.sec": quiet(itsCache),
	"missing.schema.cache.ttl.sec":  quiet(itsCache),
}

// confluentOptions are those that all three formats share.
var confluentOptions = optionTable{
	"schema.registry.url":   anyOption,
	"schema.registry.ssl.*": registryTLS,
	"ssl.*":                 tokenEndpointTLS,
	"request.header.*":      headerOption,

	"auto.register.schemas":        flagOption,
	"normalize.schemas":            flagOption,
	"propagate.schema.tags":        flagOption,
	"use.latest.version":           flagOption,
	"latest.compatibility.strict":  flagOption,
	"latest.cache.ttl.sec":         numberOption,
	"ignore.default.for.nullables": flagOption,
	"use.schema.id":                unlessRegistering(onlyDefault("walpost does not write with a fixed schema", latestHint, "-1")),
	"use.schema.guid":              unlessRegistering(onlyDefault("walpost does not write with a fixed schema", latestHint)),
	"use.latest.with.metadata":     unlessRegistering(onlyDefault("walpost does not select a version by its metadata", latestHint)),
	"id.compatibility.strict":      quiet("applies to use.schema.id and use.schema.guid"),

	"key.subject.name.strategy":               ofOwnPart(subjectStrategy),
	"value.subject.name.strategy":             ofOwnPart(subjectStrategy),
	"subject.name.strategy.fallback.type":     valueOf("use TOPIC, RECORD, TOPIC_RECORD or NONE", "TOPIC", "RECORD", "TOPIC_RECORD", "NONE"),
	"subject.name.strategy.kafka.cluster.id":  anyOption,
	"subject.name.strategy.cache.expiry.secs": numberOption,
	"subject.name.strategy.cache.size":        quiet(itsCache),
	"context.name.strategy": onlyDefault("walpost cannot run a Java class that chooses the context",
		"remove it; for one context, end schema.registry.url with /contexts/.NAME", confluentSerializers+"context.NullContextNameStrategy"),

	"key.schema.id.serializer":     ofOwnPart(idSerializer),
	"value.schema.id.serializer":   ofOwnPart(idSerializer),
	"key.schema.id.deserializer":   quiet(itsReader),
	"value.schema.id.deserializer": quiet(itsReader),

	"rule.executors":                  ruleOption,
	"rule.executors.*":                ruleOption,
	"rule.actions":                    ruleOption,
	"rule.actions.*":                  ruleOption,
	"rule.service.loader.enable":      quiet("applies to how Java finds rule executors; walpost refuses a schema with rules"),
	"rule.metrics.enable":             quiet(itsTelemetry),
	"execution.environment":           valueOf("use ALL, CLIENT, GATEWAY, SERVER or NONE", "ALL", "CLIENT", "GATEWAY", "SERVER", "NONE", ""),
	"validation.rules.execution":      unlessRegistering(onlyDefault("walpost does not run a schema's inline validation rules", "set it to DISABLED, which is the default", "DISABLED")),
	"validation.rules.executor.class": quiet("applies to validation.rules.execution"),
	"validation.rules.fail.fast":      quiet("applies to validation.rules.execution"),

	"generalized.sum.type.support": onlyOff(otherSchemas),
	"schema.format":                quiet("applies to Protobuf"),
	"schema.reflection":            quiet(itsJavaObjects),
	"schema.backup.enabled":        quiet("applies to records that a sink connector has backed up"),
	"max.schemas.per.subject":      quiet(itsCache),
	"latest.cache.size":            quiet(itsCache),
	"schemas.cache.config":         quiet(itsCache),
	"schemas.cache.size":           quiet(itsCache),
}

var confluentAvroOptions = optionTable{
	"connect.meta.data":                flagOption,
	"allow.optional.map.keys":          flagOption,
	"scrub.invalid.names":              flagOption,
	"discard.type.doc.default":         onlyOff(otherSchemas),
	"enhanced.avro.schema.support":     quiet("applies to Avro enums, which an outbox does not use"),
	"avro.use.logical.type.converters": quiet("Kafka Connect passes the underlying values of logical types"),
	"avro.reflection.allow.null":       quiet(itsJavaObjects),
	"avro.remove.java.properties":      quiet(itsJavaObjects),
	"flatten.singleton.unions":         quiet(itsReader),
	"specific.avro.*":                  quiet(itsReader),
}

var protobufOptions = optionTable{
	"optional.for.nullables":           flagOption,
	"wrapper.for.nullables":            onlyOff("walpost writes NULL as Protobuf's default"),
	"wrapper.for.raw.primitives":       valueOf("set it to true, which is the default", "true"),
	"enhanced.protobuf.schema.support": onlyOff(otherSchemas),
	"scrub.invalid.names":              onlyOff("walpost writes names unchanged"),
	"schema.format":                    valueOf("remove it", ""),
	"optional.for.proto2":              quiet(itsReader),
	"generate.index.for.unions":        quiet(itsReader),
	"int.for.enums":                    quiet(itsReader),
	"generate.struct.for.nulls":        quiet(itsReader),
	"flatten.unions":                   quiet(itsReader),
	"specific.protobuf.*":              quiet(itsReader),
	"derive.type":                      quiet(itsReader),
	"skip.known.types":                 quiet(noReferences),
	"reference.lookup.only":            quiet(noReferences),
	"reference.subject.name.strategy":  quiet(noReferences),
}

var jsonSchemaOptions = optionTable{
	"decimal.format":                    valueOf("use BASE64 or NUMERIC", "base64", "numeric"),
	"object.additional.properties":      flagOption,
	"json.indent.output":                onlyOff("walpost writes JSON without line breaks"),
	"json.fail.invalid.schema":          jsonValidation,
	"json.validate.before.domain.rules": quiet("applies to rules, and walpost refuses a schema with rules"),
	"json.default.property.inclusion":   quiet(itsJavaObjects),
	"json.write.dates.iso8601":          quiet(itsJavaObjects),
	"json.oneof.for.nullables":          quiet(itsJavaObjects),
	"json.schema.spec.version":          quiet(itsJavaObjects),
	"json.schema.scan.packages":         quiet(itsJavaObjects),
	"json.envelope.detection":           quiet(itsJavaObjects),
	"json.fail.unknown.properties":      quiet(itsReader),
	"json.key.type":                     quiet(itsReader),
	"json.value.type":                   quiet(itsReader),
	"type.property":                     quiet(itsReader),
	"use.optional.for.nonrequired":      quiet(itsReader),
	"preserve.additional.properties":    quiet(itsReader),
	"ignore.modern.dialects":            quiet(itsReader),
	"flatten.singleton.unions":          quiet(itsReader),
	"generalized.sum.type.support":      quiet("applies to unions, which an outbox does not use"),
}

var (
	subjectStrategy = valueOf(topicStrategy, confluentSerializers+"subject.AssociatedNameStrategy", confluentSerializers+"subject.TopicNameStrategy",
		confluentSerializers+"subject.RecordNameStrategy", confluentSerializers+"subject.TopicRecordNameStrategy")
	idSerializer = onlyDefault("walpost writes the schema's id before the value, not in a header",
		"remove it if your consumers read both forms, as Confluent's deserializers do", confluentSerializers+"schema.id.PrefixSchemaIdSerializer")
)

// ofOwnPart does not refuse a key's option in a value converter, or the reverse.
func ofOwnPart(rule optionRule) optionRule {
	return func(o registryOption) verdict {
		v := rule(o)
		part, _, _ := strings.Cut(o.name, ".")
		converter, _, _ := strings.Cut(strings.TrimPrefix(o.key, serverFormat), ".")
		if v.decision == Refused && converter != part {
			return ignored("only the " + part + " converter reads it")
		}
		return v
	}
}

// registers reports whether the converter registers its own schemas, which is the default.
func (o registryOption) registers() bool {
	return o.beside("auto.register.schemas") == "" || o.besideIs("auto.register.schemas", "true")
}

// unlessRegistering is for options about a schema that someone else registered.
func unlessRegistering(rule optionRule) optionRule {
	return func(o registryOption) verdict {
		v := rule(o)
		if v.decision == Refused && o.registers() {
			return misspelt("it has no effect while auto.register.schemas is true, in Confluent's converter too", "remove it")
		}
		return v
	}
}

// ruleOption refuses the settings of a rule executor. They show that rules are in use, and the registry may hide those from walpost.
func ruleOption(o registryOption) verdict {
	switch {
	case o.is(""):
		return moot("it is the default")
	case strings.HasPrefix(o.name, "rule.executors.") && strings.HasSuffix(o.name, ".disabled"):
		return flagOption(o)
	case strings.HasPrefix(o.name, "rule.executors."):
		return refused("walpost does not run schema rules, and could publish a field in the clear that a rule encrypts",
			"keep this connector in Debezium; remove the key only if no schema of its topics has or will get a rule for writing")
	}
	return differs(Ignored, "walpost does not run schema rules, such as field encryption",
		"an event whose schema has a rule for writing is quarantined, where Debezium runs the rule",
		"if your schemas have such rules, keep this connector in Debezium")
}

// tokenEndpointTLS decides about ssl.* without the prefix schema.registry.
func tokenEndpointTLS(o registryOption) verdict {
	const source = "bearer.auth.credentials.source"
	if o.besideIs(source, "OAUTHBEARER") || o.besideIs("schema.registry."+source, "OAUTHBEARER") {
		return registryTLS(o)
	}
	return misspelt("the converter reads it only for an OAuth token endpoint", "for the registry, write schema.registry."+o.name)
}

func jsonValidation(o registryOption) verdict {
	if o.is("true") && !o.registers() && o.besideIs("use.latest.version", "true") {
		return differs(Ignored, "walpost does not validate values against the latest JSON Schema",
			"an invalid value is published, where Debezium's task fails", "validate payloads before writing them to the outbox")
	}
	return ignored("walpost's output always matches its schema")
}
