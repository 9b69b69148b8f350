package connectorconfig

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// registryOption is one option of a converter with a schema registry.
type registryOption struct {
	*setting
	r    *reading
	name string // without the converter's prefix
}

// optionRule decides about an option. Only honoured options reach package registry.
type optionRule func(o registryOption) verdict

// optionTable has the rules by option. A * at the end of a name stands for any text.
type optionTable map[string]optionRule

// registryTables has the options that each class reads. The first match counts.
var registryTables = map[string][]optionTable{
	classConfluentAvro: {confluentAvroOptions, confluentOptions, confluentClientOptions},
	classProtobuf:      {protobufOptions, confluentOptions, confluentClientOptions},
	classJSONSchema:    {jsonSchemaOptions, confluentOptions, confluentClientOptions},
	classApicurioAvro:  {apicurioAvroOptions, apicurioOptions},
	classApicurioJSON:  {apicurioJSONOptions, apicurioOptions},
}

// unreadOptions are common in connectors, but no converter with a registry reads them.
var unreadOptions = []string{"schemas.enable", "subject.name.strategy", "converter.type", "converter.encoding"}

func (t optionTable) find(name string) optionRule {
	if rule := t[name]; rule != nil {
		return rule
	}
	for pattern, rule := range t {
		if prefix, ok := strings.CutSuffix(pattern, "*"); ok && strings.HasPrefix(name, prefix) {
			return rule
		}
	}
	return nil
}

func findOption(class, name string) optionRule {
	for _, table := range registryTables[class] {
		if rule := table.find(name); rule != nil {
			return rule
		}
	}
	if rest, ok := strings.CutPrefix(name, "schema.registry."); ok && ofConfluent(class) {
		return confluentClientOptions.find(rest)
	}
	return nil
}

// decideRegistryOption reports an unknown option as a difference, because a newer version
// of the converter may read it. It is not refused, because the converters ignore what they
// do not know, so that working connectors contain such options.
func (r *reading) decideRegistryOption(class, option string, s *setting) verdict {
	if rule := findOption(class, option); rule != nil {
		return rule(registryOption{s, r, option})
	}
	prefix := strings.TrimSuffix(s.written, option)
	if current := formerApicurioOptions[option]; current != "" && !ofConfluent(class) {
		return misspelt(short(class)+" no longer has this option, so it has no effect", "use "+prefix+current)
	}
	var names []string
	for _, table := range registryTables[class] {
		names = slices.AppendSeq(names, maps.Keys(table))
	}
	names = slices.DeleteFunc(names, func(name string) bool { return strings.HasSuffix(name, "*") })
	slices.Sort(names)
	unread := slices.Contains(unreadOptions, option)
	for other := range registryTables {
		unread = unread || findOption(other, option) != nil
	}
	if unread {
		return r.idle(short(class), option, s, names...)
	}
	v := differs(Ignored, "walpost does not know the option "+option+" of "+short(class)+" and runs without it",
		"if your version of the converter reads it, records, subjects or the connection may differ",
		"remove it if the converter does not read it; otherwise compare the records in a shadow run")
	if near, ok := r.closest(option, names); ok {
		v.hint, v.near = fmt.Sprintf("did you mean %q?", prefix+near), true
	}
	return v
}

func (o registryOption) is(values ...string) bool {
	return slices.ContainsFunc(values, func(v string) bool { return strings.EqualFold(v, strings.TrimSpace(o.value)) })
}

// all returns the options of the same converter.
func (o registryOption) all() map[string]string {
	in, prefix := o.r.connector, strings.TrimSuffix(o.key, o.name)
	if o.worker {
		in = o.r.worker
	}
	prefixes := []string{prefix}
	switch {
	case o.r.server && prefix == serverFormat: // an option for all converters
		prefixes = []string{serverFormat + "value.", serverFormat + "key.", serverFormat}
	case o.r.server:
		prefixes = append(prefixes, serverFormat)
	}
	options := map[string]string{}
	for _, p := range slices.Backward(prefixes) {
		for key := range in.byKey {
			if name, ok := strings.CutPrefix(key, p); ok {
				options[name], _ = in.get(key)
			}
		}
	}
	return options
}

// beside returns the value of another option of the same converter, or "".
func (o registryOption) beside(name string) string { return strings.TrimSpace(o.all()[name]) }

// besideIs compares another option of the same converter with a value.
func (o registryOption) besideIs(name, value string) bool {
	return strings.EqualFold(o.beside(name), value)
}

func anyOption(registryOption) verdict { return same("an option of the converter") }

func valueOf(hint string, values ...string) optionRule {
	return func(o registryOption) verdict {
		if o.is(values...) {
			return anyOption(o)
		}
		return refused("walpost does not support this value", hint)
	}
}

func flagOption(o registryOption) verdict {
	if _, hint := parseBool(o.setting); hint != "" {
		return malformed(o.setting, hint)
	}
	return anyOption(o)
}

func numberOption(o registryOption) verdict {
	if _, err := strconv.ParseInt(strings.TrimSpace(o.value), 10, 64); err != nil && !o.is("") {
		return malformed(o.setting, "use a whole number")
	}
	return anyOption(o)
}

// onlyDefault refuses every value but those that mean the default.
func onlyDefault(why, hint string, defaults ...string) optionRule {
	return func(o registryOption) verdict {
		if o.is("") || o.is(defaults...) {
			return moot("it is the default")
		}
		return refused(why, hint)
	}
}

func onlyOff(why string) optionRule {
	return onlyDefault(why, "set it to false, which is the default", "false")
}

func quiet(why string) optionRule { return func(registryOption) verdict { return ignored(why) } }

// registryTLS decides about a TLS option with Kafka's name.
func registryTLS(o registryOption) verdict {
	_, option, _ := strings.Cut(o.name, "ssl.")
	switch option {
	case "truststore.certificates", "truststore.location", "truststore.password", "keystore.location", "keystore.password",
		"key.password", "keystore.key", "keystore.certificate.chain":
		return tlsOption(o)
	case "endpoint.identification.algorithm":
		if o.is("", "none") && !o.hasTruststore() {
			return nameIsVerified
		}
		return tlsOption(o)
	case "truststore.type", "keystore.type":
		return ignored(itsStoreType)
	case "protocol", "enabled.protocols", "cipher.suites":
		return ignored("walpost uses TLS 1.2 or later")
	case "provider", "keymanager.algorithm", "trustmanager.algorithm", "secure.random.implementation":
		return ignored("it selects an implementation in the JVM")
	}
	return refused("walpost does not support this TLS option", "provide the certificates in a keystore or truststore")
}

// nameIsVerified is the verdict on an option that turns the name check off, if no truststore is set.
var nameIsVerified = differs(Ignored, "the registry's host name is verified, because no truststore is set", "Debezium skips host name verification",
	"if the certificate does not match the host name, put its private CA in the converter's truststore")

// verifyHostOption decides about Apicurio's tls.verify-host.
func verifyHostOption(o registryOption) verdict {
	if o.is("false") && !o.hasTruststore() && !o.besideIs("apicurio.registry.tls.trust-all", "true") {
		return nameIsVerified
	}
	return flagOption(o)
}

// hasTruststore reports whether the converter's options name the certificate authorities to trust.
func (o registryOption) hasTruststore() bool {
	for name, value := range o.all() {
		isStore := strings.HasSuffix(name, ".truststore.location") || strings.HasSuffix(name, ".certificates")
		if isStore && strings.TrimSpace(value) != "" {
			return true
		}
	}
	return false
}

func tlsOption(o registryOption) verdict {
	if strings.HasPrefix(strings.TrimSpace(o.value), "classpath:") {
		return refused("walpost has no Java class path", "specify a file system path")
	}
	return same("TLS to the registry")
}

func headerOption(registryOption) verdict { return same("HTTP header for registry requests") }

const (
	topicStrategy  = "remove it, so that schemas are named by their topic"
	itsCache       = "applies to the converter's cache; walpost has its own"
	itsReader      = "applies only to deserialization, which a source connector does not do"
	itsConnections = "applies to the converter's connections"
	itsRetries     = "walpost retries until the registry responds"
	itsStoreType   = "walpost detects the type of the store"
	itsJavaObjects = "applies to Java objects, which a converter does not serialize"
	itsTelemetry   = "applies to the converter's telemetry"
)
