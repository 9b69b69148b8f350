package registry

import (
	"cmp"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// New makes the converter of a Java class; nil for one that it does not know. The
// options are those that the class reads, without the converter's prefix. Nothing is
// asked of the registry before the first record.
func New(class string, role kafkaconnect.Role, options map[string]string, o kafkaconnect.Options) (kafkaconnect.Converter, error) {
	c := &converter{
		class: class[strings.LastIndexByte(class, '.')+1:], role: role, now: time.Now,
		schemas: map[*kafkaconnect.Schema]*schema{}, numbers: map[schemaKey]*written{},
	}
	r := &reader{options: options, role: role}
	var err error
	if c.dialect.json, err = kafkaconnect.New(kafkaconnect.ClassJSON, role, map[string]string{"schemas.enable": "false"}, o); err != nil {
		return nil, err
	}
	c.dialect.metadata = r.flag("connect.meta.data", true)
	c.dialect.scrub = r.flag("scrub.invalid.names", false)
	c.dialect.textKeys = r.flag("allow.optional.map.keys", false)
	c.dialect.keepNull = r.flag("ignore.default.for.nullables", false)
	switch class {
	case ClassApicurioAvro, ClassApicurioJSON:
		c.extended = class == ClassApicurioJSON
		c.apicurio(r, !o.Inner)
	case ClassConfluentAvro, ClassProtobuf:
		c.dialect.optional = class == ClassProtobuf && r.flag("optional.for.nullables", false)
		c.confluent, c.proto = true, class == ClassProtobuf
		c.schemaRegistry(r)
	case ClassJSONSchema:
		c.confluent = true
		c.schemaRegistry(r)
		if err := c.jsonSchema(r, o); err != nil {
			return nil, err
		}
	default:
		return nil, nil
	}
	if c.extended && r.err == nil {
		if c.payload, err = kafkaconnect.New(kafkaconnect.ClassJSON, role, jsonOptions(options, "false"), o); err != nil {
			return nil, err
		}
		if c.withSchema, err = kafkaconnect.New(kafkaconnect.ClassJSON, role, jsonOptions(options, "true"), o); err != nil {
			return nil, err
		}
	}
	if role == kafkaconnect.RoleHeader {
		r.fail("", class, errors.New("walpost does not write headers with a schema registry"), "use "+kafkaconnect.ClassSimpleHeader)
	}
	if r.err != nil {
		return nil, r.err
	}
	return c, nil
}

func (c *converter) jsonSchema(r *reader, o kafkaconnect.Options) error {
	own := map[string]string{"schemas.enable": "false", "replace.null.with.default": strconv.FormatBool(!c.dialect.keepNull)}
	if format := r.text("decimal.format"); format != "" {
		own["decimal.format"] = format
	}
	c.json = &jsonSchemas{
		java: cmp.Or(o.JavaVersion, kafkaconnect.DefaultJavaVersion), closed: !r.flag("object.additional.properties", true),
		numeric: strings.EqualFold(own["decimal.format"], "numeric"),
	}
	var err error
	c.payload, err = kafkaconnect.New(kafkaconnect.ClassJSON, c.role, own, o)
	c.json.values = c.payload
	return err
}

func jsonOptions(all map[string]string, schemas string) map[string]string {
	own := map[string]string{"schemas.enable": schemas}
	for _, name := range []string{"decimal.format", "replace.null.with.default"} {
		if v, ok := all[name]; ok {
			own[name] = v
		}
	}
	return own
}

// reader keeps the first fault of the options.
type reader struct {
	options map[string]string
	role    kafkaconnect.Role
	err     error
}

func (r *reader) fail(name, value string, err error, hint string) {
	if r.err == nil {
		r.err = &kafkaconnect.OptionError{Role: r.role, Name: name, Value: value, Err: err, HintText: hint}
	}
}

func (r *reader) text(name string) string { return strings.TrimSpace(r.options[name]) }

func (r *reader) flag(name string, standard bool) bool {
	switch text := r.text(name); strings.ToLower(text) {
	case "":
		return standard
	case "true":
		return true
	case "false":
		return false
	default:
		r.fail(name, text, errors.New("neither true nor false"), "write true or false")
		return standard
	}
}

func (c *converter) apicurio(r *reader, headers bool) {
	const own = "apicurio.registry."
	base := strings.TrimSuffix(r.text(own+"url"), "/")
	if base == "" {
		r.fail(own+"url", "", errors.New("no registry is named"), "set it to the address of the schema registry")
	}
	if !strings.Contains(base, "/apis/") {
		base += "/apis/registry/v2"
	}
	// Version 3 of the converters speaks another interface, and has other defaults. Its
	// registry has the interface of version 2 as well.
	before, third := strings.CutSuffix(base, "/apis/registry/v3")
	if third {
		base = before + "/apis/registry/v2"
	}
	a := &apicurio{
		client:   client{bases: []string{base + "/"}, user: r.text("apicurio.auth.username"), pass: r.text("apicurio.auth.password")},
		register: r.flag(own+"auto-register", false), ifExists: r.text(own + "auto-register.if-exists"),
		contentID: strings.EqualFold(cmp.Or(r.text(own+"use-id"), map[bool]string{true: "contentId"}[third]), "contentId") && !c.extended,
	}
	if a.ifExists == "" {
		a.ifExists = "RETURN_OR_UPDATE"
	}
	r.access(&a.client, own+"request.ssl.", own+"request.headers.")
	endpoint := r.text("apicurio.auth.service.token.endpoint")
	if service := r.text("apicurio.auth.service.url"); service != "" {
		endpoint = service + "/realms/" + r.text("apicurio.auth.realm") + "/protocol/openid-connect/token"
	}
	if endpoint != "" {
		a.user = ""
		r.tokens(&a.client, endpoint, r.text("apicurio.auth.client.id"), r.text("apicurio.auth.client.secret"), r.text("apicurio.auth.client.scope"))
	}
	c.store = a
	c.newest = r.flag(own+"find-latest", false) && !a.register && !c.extended
	c.refresh = 30 * time.Second
	c.group, c.artifact = r.text(own+"artifact.group-id"), r.text(own+"artifact.artifact-id")
	c.naming = r.naming(own+"artifact-resolver-strategy", map[string]naming{
		"io.apicurio.registry.serde.strategy.TopicIdStrategy": byTopic, "io.apicurio.registry.serde.strategy.SimpleTopicIdStrategy": byTopic,
		"io.apicurio.registry.serde.avro.strategy.RecordIdStrategy":          byRecord,
		"io.apicurio.registry.serde.avro.strategy.TopicRecordIdStrategy":     byTopicRecord,
		"io.apicurio.registry.serde.avro.strategy.QualifiedRecordIdStrategy": byQualifiedRecord,
	})
	c.idHeader = "apicurio." + part(c.role) + ".globalId"
	if a.contentID {
		c.idHeader = "apicurio." + part(c.role) + ".contentId"
	}
	handler := r.text(own + "id-handler")
	four := r.flag(own+"as-confluent", false) || strings.HasSuffix(handler, "4ByteIdHandler") || third && handler == ""
	switch {
	case r.flag(own+"headers.enabled", !third) && headers: // in a header, whatever the handler
	case four:
		c.idSize = 4
	default:
		c.idSize = 8
	}
}

func (c *converter) schemaRegistry(r *reader) {
	s := &confluent{register: r.flag("auto.register.schemas", true), normalize: r.flag("normalize.schemas", false)}
	for address := range strings.SplitSeq(r.text("schema.registry.url"), ",") {
		s.bases = append(s.bases, strings.TrimSuffix(strings.TrimSpace(address), "/")+"/")
	}
	if s.bases[0] == "/" {
		r.fail("schema.registry.url", "", errors.New("no registry is named"), "set it to the address of the schema registry")
	}
	if r.first("basic.auth.credentials.source") == "USER_INFO" {
		s.user, s.pass, _ = strings.Cut(r.first("basic.auth.user.info"), ":")
	}
	if r.first("bearer.auth.credentials.source") == "STATIC_TOKEN" {
		s.token = r.first("bearer.auth.token")
	}
	r.access(&s.client, "schema.registry.ssl.", "request.header.")
	if r.first("bearer.auth.credentials.source") == "OAUTHBEARER" {
		r.tokens(&s.client, r.first("bearer.auth.issuer.endpoint.url"), r.first("bearer.auth.client.id"), r.first("bearer.auth.client.secret"), r.first("bearer.auth.scope"))
		for option, header := range map[string]string{"bearer.auth.logical.cluster": "target-sr-cluster", "bearer.auth.identity.pool.id": "Confluent-Identity-Pool-Id"} {
			if value := r.first(option); value != "" {
				s.headers = append(s.headers, header, value)
			}
		}
	}
	c.store, c.idSize = s, 4
	c.newest = r.flag("use.latest.version", false) && !s.register
	c.strict = r.flag("latest.compatibility.strict", true)
	const strategies = "io.confluent.kafka.serializers.subject."
	c.naming = r.naming(part(c.role)+".subject.name.strategy", map[string]naming{
		strategies + "TopicNameStrategy": byTopic, strategies + "RecordNameStrategy": byRecord, strategies + "TopicRecordNameStrategy": byTopicRecord,
	})
}

// first reads an option that has two names.
func (r *reader) first(name string) string {
	if v := r.text("schema.registry." + name); v != "" {
		return v
	}
	return r.text(name)
}

func (r *reader) naming(option string, known map[string]naming) naming {
	class := r.text(option)
	if class == "" {
		return byTopic
	}
	n, ok := known[class]
	if !ok {
		r.fail(option, class, errors.New("walpost does not have this strategy"), "use the one that names schemas by their topic, which is the default")
	}
	return n
}
