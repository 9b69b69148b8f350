package registry

import (
	"cmp"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/base/problem"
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
		c.dialect.space = r.text("avro.namespace")
		c.dialect.letters = true
		c.apicurio(r, o)
	case ClassConfluentAvro, ClassProtobuf:
		c.dialect.optional = class == ClassProtobuf && r.flag("optional.for.nullables", false)
		c.confluent, c.proto = true, class == ClassProtobuf
		c.schemaRegistry(r, o.Caller)
	case ClassJSONSchema:
		c.confluent = true
		c.schemaRegistry(r, o.Caller)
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

// NewReadOnly is New for a converter that looks a schema up where the options say to register it. Turning registration
// off in the options would not do, because that activates use.latest.version and find-latest.
func NewReadOnly(class string, role kafkaconnect.Role, options map[string]string, o kafkaconnect.Options) (kafkaconnect.Converter, error) {
	created, err := New(class, role, options, o)
	if c, ok := created.(*converter); ok {
		c.stopRegistering()
	}
	return created, err
}

// stopRegistering makes the converter look schemas up, and reports whether it would have registered them.
func (c *converter) stopRegistering() (registered bool) {
	switch s := c.store.(type) {
	case *confluent:
		registered = s.register
		s.register = false
	case *apicurio:
		registered = s.register
		s.stopRegistering()
	}
	return registered
}

// NewComparing is NewReadOnly for records that are only compared or counted, and must never be published. If the
// registry does not show a schema, or its latest version does not match, the converter
// writes the id 0 and reports that in LacksSchema.
func NewComparing(class string, role kafkaconnect.Role, options map[string]string, o kafkaconnect.Options) (kafkaconnect.Converter, error) {
	created, err := NewReadOnly(class, role, options, o)
	if c, ok := created.(*converter); ok {
		c.compares = true
	}
	return created, err
}

// NewPlanning is NewComparing for a converter that registers schemas. Any other fails for an unknown schema, as New's does.
func NewPlanning(class string, role kafkaconnect.Role, options map[string]string, o kafkaconnect.Options) (kafkaconnect.Converter, error) {
	created, err := New(class, role, options, o)
	if c, ok := created.(*converter); ok {
		c.compares = c.stopRegistering()
	}
	return created, err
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
		r.err = &kafkaconnect.OptionError{Role: r.role, Name: name, Value: value, Err: problem.WithHint(err, hint)}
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
		r.fail(name, text, errors.New("neither true nor false"), "use true or false")
		return standard
	}
}

// minRefresh keeps a cache lifetime of zero from costing a request for every row.
const minRefresh = time.Second

// period reads the lifetime of a cache. It returns 0 if the option is unset or negative.
func (r *reader) period(name string, unit time.Duration) time.Duration {
	text := r.text(name)
	if text == "" {
		return 0
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		r.fail(name, text, errors.New("not a number"), "use a whole number")
	}
	if n < 0 {
		return 0
	}
	const century = 100 * 365 * 24 * time.Hour
	return max(min(time.Duration(n), century/unit)*unit, minRefresh)
}

func (r *reader) naming(option string, known map[string]naming) naming {
	class := r.text(option)
	if class == "" {
		return byTopic
	}
	n, ok := known[class]
	if !ok {
		r.fail(option, class, errors.New("walpost does not support this strategy"), "use the default strategy, which names schemas by topic")
	}
	return n
}
