package connectorconfig

import (
	"maps"
	"slices"
	"strings"
)

// The converters that keep their schemas in a registry. Package registry has the same names: neither of the
// two may import the other.
const (
	classApicurioAvro  = "io.apicurio.registry.utils.converter.AvroConverter"
	classApicurioJSON  = "io.apicurio.registry.utils.converter.ExtJsonConverter"
	classConfluentAvro = "io.confluent.connect.avro.AvroConverter"
	classProtobuf      = "io.confluent.connect.protobuf.ProtobufConverter"
	classJSONSchema    = "io.confluent.connect.json.JsonSchemaConverter"
)

func usesRegistry(class string) bool {
	return class == classApicurioAvro || class == classApicurioJSON || ofConfluent(class)
}

func ofConfluent(class string) bool {
	return class == classConfluentAvro || class == classProtobuf || class == classJSONSchema
}

// needRegistry decides about a class by whether an address of its registry is there.
func (r *reading) needRegistry(class string, has func(option string) bool) verdict {
	option := "apicurio.registry.url"
	if ofConfluent(class) {
		option = "schema.registry.url"
	}
	if !has(option) {
		return refused("it needs a schema registry, and "+option+" is not set", "add "+option+" to its options")
	}
	return same("the bytes are those of " + short(class) + ", with the schemas of the registry")
}

// foreign says why there is nothing in walpost for a class.
func foreign(class string) string {
	lower := strings.ToLower(class)
	switch {
	case strings.Contains(lower, "apicurio") && strings.Contains(lower, "protobuf"):
		return "no released version of Apicurio's converters has this class, so that Kafka Connect does not take it"
	case strings.Contains(lower, "cloudevents"):
		return "walpost does not write CloudEvents; behind the router Debezium's converter writes null for every event, unless HeaderFrom$Value in front of it and metadata.source=header say otherwise"
	case strings.Contains(lower, "amazonaws"):
		return "walpost does not speak to the Glue schema registry"
	}
	return ""
}

// registryOption says what becomes of an option of such a converter: of all that its
// class reads, walpost knows those that change bytes, names or the connection.
type registryOption struct {
	apicurio, confluent bool
	decide              func(s *setting) verdict
}

func valueOf(hint string, values ...string) func(*setting) verdict {
	return func(s *setting) verdict {
		if slices.ContainsFunc(values, func(v string) bool { return strings.EqualFold(v, strings.TrimSpace(s.value)) }) {
			return same("an option of the converter")
		}
		return refused("walpost does not have this value", hint)
	}
}

func flagOption(s *setting) verdict {
	if _, hint := parseBool(s); hint != "" {
		return malformed(s, hint)
	}
	return same("an option of the converter")
}

func anyOption(*setting) verdict { return same("an option of the converter") }

// onlyOff takes the default, and refuses what walpost does not have.
func onlyOff(why string) func(*setting) verdict {
	return func(s *setting) verdict {
		if strings.EqualFold(strings.TrimSpace(s.value), "false") {
			return moot("it is the default")
		}
		return refused(why, "set it to false, which is the default")
	}
}

func quiet(why string) func(*setting) verdict { return func(*setting) verdict { return ignored(why) } }

const (
	topicStrategy  = "leave it out, so that schemas are named by their topic"
	itsCache       = "it concerns the converter's cache; walpost asks once for each schema"
	itsReader      = "it concerns reading, and a source only writes"
	itsConnections = "it concerns the converter's connections"
)

var registryOptions = map[string]registryOption{
	"connect.meta.data":                         {true, true, flagOption},
	"allow.optional.map.keys":                   {true, true, flagOption},
	"ignore.default.for.nullables":              {false, true, flagOption},
	"scrub.invalid.names":                       {false, true, flagOption},
	"enhanced.avro.schema.support":              {true, true, quiet("it concerns enums of Avro, of which an outbox has none")},
	"schemas.cache.config":                      {true, true, quiet(itsCache)},
	"schemas.cache.size":                        {true, true, quiet(itsCache)},
	"discard.type.doc.default":                  {false, true, onlyOff("walpost writes the schemas that this option is off for")},
	"generalized.sum.type.support":              {false, true, onlyOff("walpost writes the schemas that this option is off for")},
	"flatten.unions":                            {false, true, quiet(itsReader)},
	"flatten.singleton.unions":                  {false, true, quiet(itsReader)},
	"decimal.format":                            {true, false, valueOf("write BASE64 or NUMERIC", "base64", "numeric")},
	"replace.null.with.default":                 {true, false, flagOption},
	"apicurio.registry.url":                     {true, false, anyOption},
	"apicurio.registry.as-confluent":            {true, false, flagOption},
	"apicurio.registry.auto-register":           {true, false, flagOption},
	"apicurio.registry.auto-register.if-exists": {true, false, valueOf("write RETURN_OR_UPDATE, which is the default", "FAIL", "UPDATE", "RETURN", "RETURN_OR_UPDATE")},
	"apicurio.registry.find-latest":             {true, false, flagOption},
	"apicurio.registry.headers.enabled":         {true, false, flagOption},
	"apicurio.registry.use-id":                  {true, false, valueOf("write globalId or contentId", "globalId", "contentId")},
	"apicurio.registry.id-handler": {true, false, valueOf("leave it out, or use io.apicurio.registry.serde.Legacy4ByteIdHandler",
		"io.apicurio.registry.serde.DefaultIdHandler", "io.apicurio.registry.serde.Legacy4ByteIdHandler",
		"io.apicurio.registry.serde.Default4ByteIdHandler", "io.apicurio.registry.serde.Legacy8ByteIdHandler")},
	"apicurio.registry.artifact-resolver-strategy": {true, false, valueOf(topicStrategy,
		"io.apicurio.registry.serde.strategy.TopicIdStrategy", "io.apicurio.registry.serde.strategy.SimpleTopicIdStrategy",
		"io.apicurio.registry.serde.avro.strategy.RecordIdStrategy", "io.apicurio.registry.serde.avro.strategy.TopicRecordIdStrategy",
		"io.apicurio.registry.serde.avro.strategy.QualifiedRecordIdStrategy")},
	"apicurio.registry.artifact.group-id":    {true, false, anyOption},
	"apicurio.registry.artifact.artifact-id": {true, false, anyOption},
	"apicurio.registry.artifact.version": {true, false, func(*setting) verdict {
		return refused("walpost does not write with a fixed version", "use find-latest, or leave it out")
	}},
	"apicurio.registry.avro.encoding":            {true, false, valueOf("leave it out: BINARY is the default", "BINARY")},
	"apicurio.registry.avro-datum-provider":      {true, false, valueOf("leave it out", "io.apicurio.registry.serde.avro.DefaultAvroDatumProvider")},
	"apicurio.registry.check-period-ms":          {true, false, quiet(itsCache)},
	"apicurio.registry.cache-latest":             {true, false, quiet(itsCache)},
	"apicurio.registry.fault-tolerant-refresh":   {true, false, quiet(itsCache)},
	"apicurio.registry.retry-count":              {true, false, quiet("walpost tries for ever")},
	"apicurio.registry.retry-backoff-ms":         {true, false, quiet("walpost tries for ever")},
	"apicurio.registry.dereference-schema":       {true, false, quiet(itsReader)},
	"apicurio.registry.use-specific-avro-reader": {true, false, quiet(itsReader)},
	"apicurio.auth.username":                     {true, false, anyOption},
	"apicurio.auth.password":                     {true, false, anyOption},
	"apicurio.auth.realm":                        {true, false, anyOption},
	"apicurio.auth.service.url":                  {true, false, anyOption},
	"apicurio.auth.service.token.endpoint":       {true, false, anyOption},
	"apicurio.auth.client.id":                    {true, false, anyOption},
	"apicurio.auth.client.secret":                {true, false, anyOption},
	"apicurio.auth.client.scope":                 {true, false, anyOption},

	"schema.registry.url":                     {false, true, anyOption},
	"auto.register.schemas":                   {false, true, flagOption},
	"use.latest.version":                      {false, true, flagOption},
	"latest.compatibility.strict":             {false, true, flagOption},
	"normalize.schemas":                       {false, true, flagOption},
	"basic.auth.user.info":                    {false, true, anyOption},
	"basic.auth.credentials.source":           {false, true, valueOf("write USER_INFO and the credentials in basic.auth.user.info", "USER_INFO", "URL")},
	"bearer.auth.token":                       {false, true, anyOption},
	"bearer.auth.credentials.source":          {false, true, valueOf("write STATIC_TOKEN and the token in bearer.auth.token, or OAUTHBEARER", "STATIC_TOKEN", "OAUTHBEARER")},
	"bearer.auth.issuer.endpoint.url":         {false, true, anyOption},
	"bearer.auth.client.id":                   {false, true, anyOption},
	"bearer.auth.client.secret":               {false, true, anyOption},
	"bearer.auth.scope":                       {false, true, anyOption},
	"bearer.auth.logical.cluster":             {false, true, anyOption},
	"bearer.auth.identity.pool.id":            {false, true, anyOption},
	"bearer.auth.scope.claim.name":            {false, true, quiet("walpost does not look into tokens")},
	"bearer.auth.sub.claim.name":              {false, true, quiet("walpost does not look into tokens")},
	"bearer.auth.cache.expiry.buffer.seconds": {false, true, quiet(itsConnections)},
	"max.schemas.per.subject":                 {false, true, quiet(itsCache)},
	"latest.cache.size":                       {false, true, quiet(itsCache)},
	"latest.cache.ttl.sec":                    {false, true, quiet(itsCache)},
	"use.schema.id": {false, true, func(*setting) verdict {
		return refused("walpost does not write with a fixed schema", "use use.latest.version, or leave it out")
	}},
	"http.connect.timeout.ms":          {false, true, quiet(itsConnections)},
	"http.read.timeout.ms":             {false, true, quiet(itsConnections)},
	"avro.use.logical.type.converters": {false, true, quiet("Connect hands over what is beneath logical types")},
	"specific.avro.reader":             {false, true, quiet(itsReader)},
}

// protobufOptions are those that mean something else there, or are Protobuf's own.
var protobufOptions = map[string]func(*setting) verdict{
	"optional.for.nullables":           flagOption,
	"wrapper.for.nullables":            onlyOff("walpost writes NULL as Protobuf's default"),
	"wrapper.for.raw.primitives":       valueOf("set it to true, which is the default", "true"),
	"enhanced.protobuf.schema.support": onlyOff("walpost writes the schemas that this option is off for"),
	"scrub.invalid.names":              onlyOff("walpost writes names as they are"),
	"schema.format":                    valueOf("leave it out", ""),
	"connect.meta.data":                quiet("it concerns Avro"),
	"allow.optional.map.keys":          quiet("it concerns Avro"),
	"ignore.default.for.nullables":     quiet("it concerns Avro"),
	"optional.for.proto2":              quiet(itsReader),
	"generate.index.for.unions":        quiet(itsReader),
	"int.for.enums":                    quiet(itsReader),
	"generate.struct.for.nulls":        quiet(itsReader),
	"skip.known.types":                 quiet("there are no references to other schemas"),
	"reference.subject.name.strategy":  quiet("there are no references to other schemas"),
}

// jsonSchemaOptions are the same for JSON Schema.
var jsonSchemaOptions = map[string]func(*setting) verdict{
	"decimal.format":                  valueOf("write BASE64 or NUMERIC", "base64", "numeric"),
	"object.additional.properties":    flagOption,
	"json.fail.invalid.schema":        quiet("what walpost writes fits its schema"),
	"json.indent.output":              onlyOff("walpost writes JSON without line breaks"),
	"json.default.property.inclusion": quiet("it concerns objects of Java's"),
	"json.write.dates.iso8601":        quiet("it concerns objects of Java's"),
	"json.oneof.for.nullables":        quiet("it concerns objects of Java's"),
	"json.schema.spec.version":        quiet("it concerns objects of Java's"),
	"json.schema.scan.packages":       quiet("it concerns objects of Java's"),
	"json.envelope.detection":         quiet("it concerns objects of Java's"),
	"json.fail.unknown.properties":    quiet(itsReader),
	"use.optional.for.nonrequired":    quiet(itsReader),
	"preserve.additional.properties":  quiet(itsReader),
	"ignore.modern.dialects":          quiet(itsReader),
	"generalized.sum.type.support":    quiet("it concerns unions, of which an outbox has none"),
	"scrub.invalid.names":             quiet("it concerns Avro"),
	"connect.meta.data":               quiet("it concerns Avro"),
	"allow.optional.map.keys":         quiet("it concerns Avro"),
	"discard.type.doc.default":        quiet("it concerns Avro"),
}

func (r *reading) decideRegistryOption(class, option string, s *setting) verdict {
	known := func(name string) bool {
		o, ok := registryOptions[name]
		return ok && (ofConfluent(class) && o.confluent || !ofConfluent(class) && o.apicurio)
	}
	own := map[string]map[string]func(*setting) verdict{classProtobuf: protobufOptions, classJSONSchema: jsonSchemaOptions}[class]
	if decide := own[option]; decide != nil {
		return decide(s)
	}
	name := strings.TrimPrefix(option, "schema.registry.")
	switch {
	case known(option):
		return registryOptions[option].decide(s)
	case known(name) && strings.Contains(name, ".auth."):
		return registryOptions[name].decide(s)
	case ofConfluent(class) && strings.HasPrefix(option, "request.header."), !ofConfluent(class) && strings.HasPrefix(option, "apicurio.registry.request.headers."):
		return same("a header of what is asked of the registry")
	case ofConfluent(class) && (option == "key.subject.name.strategy" || option == "value.subject.name.strategy"):
		const strategies = "io.confluent.kafka.serializers.subject."
		return valueOf(topicStrategy, strategies+"TopicNameStrategy", strategies+"RecordNameStrategy", strategies+"TopicRecordNameStrategy")(s)
	case ofConfluent(class) && strings.HasPrefix(option, "schema.registry.ssl."), !ofConfluent(class) && strings.HasPrefix(option, "apicurio.registry.request.ssl."):
		return decideRegistryTLS(option[strings.Index(option, ".ssl.")+5:])
	}
	if now := formerRegistryOptions[option]; now != "" && !ofConfluent(class) {
		return misspelt(short(class)+" has no such option any more, so that it has no effect", "write "+strings.TrimSuffix(s.written, option)+now)
	}
	names := slices.Collect(maps.Keys(own))
	for name := range registryOptions {
		if known(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return r.idle(short(class), option, s, names...)
}

// formerRegistryOptions are those of Apicurio's converters 1.x, with what took their place.
var formerRegistryOptions = map[string]string{
	"apicurio.registry.use.headers":       "apicurio.registry.headers.enabled",
	"apicurio.registry.artifact.strategy": "apicurio.registry.artifact-resolver-strategy",
	"apicurio.registry.artifact-id":       "apicurio.registry.artifact-resolver-strategy",
	"apicurio.registry.global-id":         "apicurio.registry.auto-register=true",
}

func decideRegistryTLS(option string) verdict {
	switch option {
	case "truststore.certificates", "truststore.location", "truststore.password", "keystore.location", "keystore.password", "key.password":
		return same("TLS to the registry")
	case "truststore.type", "keystore.type":
		return ignored("walpost looks at the store")
	case "protocol", "enabled.protocols", "cipher.suites":
		return ignored("walpost takes TLS 1.2 and later")
	case "endpoint.identification.algorithm":
		return ignored("the registry's name is verified")
	}
	return refused("walpost does not have this option of TLS", "give the certificates in stores")
}
