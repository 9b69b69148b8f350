package connectorconfig

import (
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/debezium/registry"
)

// Debezium Server names formats instead of converters.
var formatClasses = map[string]string{
	"json": classJSON, "jsonbytearray": classJSON, "simplestring": classString, "binary": classBinary,
}

// The serializers of Kafka's Java client.
const (
	serializerString = "org.apache.kafka.common.serialization.StringSerializer"
	serializerBytes  = "org.apache.kafka.common.serialization.ByteArraySerializer"
)

// formats finds the converters of Debezium Server. Options stand after
// debezium.format. for all of them, and after debezium.format.<kind>. for one.
func (r *reading) formats() {
	for _, c := range []struct {
		kind string
		spec *ConverterSpec
	}{{"key", &r.spec.Key}, {"value", &r.spec.Value}, {"header", &r.spec.Header}} {
		*c.spec = r.format(c.kind)
	}
	for _, s := range r.connector.order {
		option, ok := strings.CutPrefix(s.key, serverFormat)
		if _, done := r.verdicts[s]; !ok || done || s.overridden != "" {
			continue
		}
		r.verdicts[s] = r.commonOption(option, s)
	}
	for _, kind := range []string{"key.converter", "value.converter", "header.converter"} {
		for _, s := range r.connector.order {
			if s.key == kind || strings.HasPrefix(s.key, kind+".") {
				r.verdicts[s] = misspelt("Debezium Server does not read it, so it has no effect", "use "+serverFormat+strings.Replace(s.key, ".converter", "", 1)+" instead")
			}
		}
	}
}

func (r *reading) format(kind string) ConverterSpec {
	name := serverFormat + kind
	spec := ConverterSpec{Options: map[string]string{}}
	format := strings.ToLower(r.value(name, "json"))
	spec.Class = r.formatClass(format, name)
	v := same("same output as " + short(spec.Class))
	class := r.connector.byKey[name+".class"]
	if class == nil {
		class = r.connector.byKey[serverFormat+"class"]
	}
	switch {
	case kind == "header" && format != "json" && format != "jsonbytearray" && format != "clientprovided":
		v = refused("Debezium Server does not accept this format for headers", "use json or clientprovided")
	case class != nil: // it counts whatever the format
		spec.Class, v = r.decideConverter(class.value, kind == "header")
		if (format == "json" || format == "simplestring") && !slices.Contains([]string{classJSON, classString, classSimple}, spec.Class) && v.severity != SeverityRefused {
			v = refused("Debezium Server converts the bytes to text, which corrupts them", "use "+name+"=clientprovided")
		}
		r.verdicts[class] = v
	case format == "clientprovided":
		spec.Class, v = r.decideConverter("", kind == "header")
	case spec.Class == "":
		v = refused("walpost does not write this format", "use json, jsonbytearray, simplestring, binary, avro or protobuf, whose bytes consumers must then expect")
	case usesRegistry(spec.Class) && kind != "header":
		v = r.needRegistry(spec.Class, func(option string) bool {
			return r.connector.byKey[name+"."+option] != nil || r.connector.byKey[serverFormat+option] != nil
		})
	}
	if s := r.connector.byKey[name]; s != nil {
		r.verdicts[s] = v
	}
	for _, s := range r.connector.order {
		option, own := strings.CutPrefix(s.key, name+".")
		if !own || option == "class" || s.overridden != "" {
			continue
		}
		v := r.decideConverterOption(spec.Class, option, s)
		if r.verdicts[s] = v; v.decision == Honoured {
			spec.Options[option] = strings.TrimSpace(s.value)
		}
	}
	for _, s := range r.connector.order {
		option, ok := strings.CutPrefix(s.key, serverFormat)
		if !ok || s.overridden != "" || isKind(option) || option == "class" {
			continue
		}
		if _, own := spec.Options[option]; !own && r.decideConverterOption(spec.Class, option, s).decision == Honoured {
			spec.Options[option] = strings.TrimSpace(s.value)
		}
	}
	if spec.Class == classApicurioAvro && !strings.EqualFold(spec.Options["apicurio.registry.headers.enabled"], "false") &&
		registry.ApicurioVersion(r.opt.ApicurioVersion, spec.Options) == 2 && // it is off by default in version 3
		strings.EqualFold(r.value(serverFormat+"header", "json"), "json") {
		if s := r.connector.byKey[name]; s != nil {
			r.verdicts[s] = refused("the schema id is in a header that Debezium Server converts to text, which corrupts ids of 128 and above",
				"set debezium.format.header=jsonbytearray, or apicurio.registry.headers.enabled=false")
		}
	}
	return spec
}

// formatClass is the converter of a format: an address of Apicurio's registry among
// its options takes the place of others.
func (r *reading) formatClass(format, name string) string {
	apicurio := r.connector.byKey[name+".apicurio.registry.url"] != nil || r.connector.byKey[serverFormat+"apicurio.registry.url"] != nil
	switch {
	case format == "avro" && apicurio:
		return classApicurioAvro
	case format == "avro":
		return classConfluentAvro
	case format == "protobuf":
		return classProtobuf
	case format == "json" && apicurio && !strings.HasSuffix(name, ".header"):
		return classApicurioJSON
	}
	return formatClasses[format]
}

// isKind says that an option is for one of the three converters.
func isKind(option string) bool {
	kind, _, _ := strings.Cut(option, ".")
	return kind == "key" || kind == "value" || kind == "header"
}

// commonOption decides about an option for all three converters: the best of
// what each of them says.
func (r *reading) commonOption(option string, s *setting) verdict {
	var best verdict
	for i, c := range []ConverterSpec{r.spec.Key, r.spec.Value, r.spec.Header} {
		v := r.decideConverterOption(c.Class, option, s)
		if i == 0 || v.severity == SeverityRefused || best.severity != SeverityRefused && (v.decision == Honoured || v.severity == SeverityDiffers && best.decision != Honoured) {
			best = v
		}
	}
	return best
}

// decideSerializer: Debezium Server needs both, and they must fit the formats.
func decideSerializer(kind string) decide {
	return func(r *reading, s *setting) verdict {
		class := strings.TrimSpace(s.value)
		if r.otherSink() {
			return verdict{}
		}
		if !r.server {
			if class == serializerBytes {
				return moot("records are already serialized")
			}
			return refused("Kafka Connect passes bytes to the producer, which fails with any other serializer", "remove it")
		}
		want := serializerString
		format := strings.ToLower(r.value(serverFormat+kind, "json"))
		if format == "jsonbytearray" || format == "binary" || format == "avro" || format == "protobuf" {
			want = serializerBytes
		}
		switch {
		case class == want, format == "clientprovided":
			return same("the configured format determines the output")
		case class == "":
			return refused("not set, and Debezium Server's producer has no default", "use "+want)
		default:
			return refused("incompatible with debezium.format."+kind+", so the producer fails", "use "+want)
		}
	}
}
