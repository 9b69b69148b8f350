package connectorconfig

import (
	"fmt"
	"slices"
	"strings"
)

// The converters that walpost has, by the classes they stand for.
const (
	classString = "org.apache.kafka.connect.storage.StringConverter"
	classJSON   = "org.apache.kafka.connect.json.JsonConverter"
	classBytes  = "org.apache.kafka.connect.converters.ByteArrayConverter"
	classSimple = "org.apache.kafka.connect.storage.SimpleHeaderConverter"
	classBinary = "io.debezium.converters.BinaryDataConverter"
	// classBuffer is how Debezium 1.x called it first.
	classBuffer = "io.debezium.converters.ByteBufferConverter"
	// classArray is for other connectors: its delegate converts all that PostgreSQL's delivers.
	classArray = "io.debezium.converters.ByteArrayConverter"
)

const (
	delegateOption = "delegate.converter.type"
	converterHint  = "use StringConverter, JsonConverter, ByteArrayConverter, BinaryDataConverter, or a registry's AvroConverter, JsonSchemaConverter or ProtobufConverter, whose bytes consumers must then expect; otherwise keep using Debezium"
)

// converterNames are the names that Connect takes for a class.
var converterNames = withNumbers(map[string]string{
	classString: classString, "StringConverter": classString, "String": classString,
	classJSON: classJSON, "JsonConverter": classJSON, "Json": classJSON,
	classBytes:  classBytes,
	classSimple: classSimple, "SimpleHeaderConverter": classSimple, "Simple": classSimple,
	classBinary: classBinary, "BinaryDataConverter": classBinary, "BinaryData": classBinary,
	classApicurioAvro: classApicurioAvro, classApicurioJSON: classApicurioJSON, "ExtJsonConverter": classApicurioJSON, "ExtJson": classApicurioJSON,
	classConfluentAvro: classConfluentAvro, "AvroConverter": classConfluentAvro, "Avro": classConfluentAvro,
	classProtobuf: classProtobuf, "ProtobufConverter": classProtobuf, "Protobuf": classProtobuf,
	classJSONSchema: classJSONSchema, "JsonSchemaConverter": classJSONSchema, "JsonSchema": classJSONSchema,
})

// numberPackage has the converters of one primitive type each.
const numberPackage = "org.apache.kafka.connect.converters."

func withNumbers(names map[string]string) map[string]string {
	for _, kind := range []string{"Short", "Integer", "Long", "Float", "Double", "Boolean"} {
		class := numberPackage + kind + "Converter"
		names[class], names[kind+"Converter"], names[kind] = class, class, class
	}
	return names
}

func isNumber(class string) bool {
	return strings.HasPrefix(class, numberPackage) && class != classBytes
}

// short is a class without its package.
func short(class string) string { return class[strings.LastIndexByte(class, '.')+1:] }

// delegates says that a class can have another one do the work.
func delegates(class string) bool { return class == classBinary || class == classArray }

// delegate is the converter that does the work: that of BinaryDataConverter, or
// itself.
func delegate(c ConverterSpec) string {
	if delegates(c.Class) && c.Options[delegateOption] != "" {
		return c.Options[delegateOption]
	}
	return c.Class
}

func isString(c ConverterSpec) bool { return delegate(c) == classString }

// takes says what the converter takes, if it takes neither text nor structs.
func takes(c ConverterSpec) string {
	switch class := delegate(c); {
	case isNumber(class):
		return "numbers"
	case class == classBytes, class == classBinary:
		return "bytes"
	}
	return ""
}

// showsSchema says that schemas are part of what the converter writes.
func showsSchema(c ConverterSpec) bool {
	switch class := delegate(c); {
	case usesRegistry(class):
		return true
	case class != classJSON:
		return false
	}
	option := "schemas.enable"
	if delegates(c.Class) {
		option = delegateOption + "." + option
	}
	return !strings.EqualFold(strings.TrimSpace(c.Options[option]), "false")
}

func (r *reading) schemasVisible() bool {
	return showsSchema(r.spec.Key) || showsSchema(r.spec.Value) || showsSchema(r.spec.Header)
}

// converters finds out which converter of each kind is in force. Connect takes
// one with its options from the connector, or all of it from the worker.
func (r *reading) converters() {
	if r.server {
		r.formats()
		return
	}
	for _, c := range []struct {
		kind string
		spec *ConverterSpec
	}{{"key", &r.spec.Key}, {"value", &r.spec.Value}, {"header", &r.spec.Header}} {
		name := c.kind + ".converter"
		in, other := r.connector, (*settings)(nil)
		if in.byKey[name] == nil {
			in, other = r.worker, r.connector
		}
		if other != nil {
			r.idleOptions(other, name)
		}
		s := in.byKey[name]
		if s == nil {
			r.idleOptions(in, name)
			if c.kind == "header" {
				c.spec.Class, c.spec.Options = classSimple, map[string]string{}
			}
			continue
		}
		*c.spec = r.converter(in, s, name, c.kind == "header")
	}
}

// idleOptions decides about options of a converter that is not in this file.
func (r *reading) idleOptions(in *settings, name string) {
	for _, s := range in.order {
		if !strings.HasPrefix(s.key, name+".") || s.key == name+".plugin.version" {
			continue
		}
		why := name + " is not set in the same file, so Kafka Connect also ignores this option"
		if in == r.connector && r.worker.byKey[name] != nil {
			why = name + " is set by the worker, so Kafka Connect reads its options only from the worker's configuration"
		}
		r.verdicts[s] = ignored(why)
	}
}

// converter reads one, with its options, which get their verdicts.
func (r *reading) converter(in *settings, s *setting, name string, header bool) ConverterSpec {
	spec := ConverterSpec{Options: map[string]string{}}
	if s.unresolved != nil {
		r.verdicts[s] = later(s.unresolved)
	} else {
		class := strings.TrimSpace(s.value)
		if converterNames[class] == classConfluentAvro && !strings.Contains(class, ".") && in.byKey[name+".apicurio.registry.url"] != nil {
			class = classApicurioAvro // each has a class of this name, and one of them is installed
		}
		spec.Class, r.verdicts[s] = r.decideConverter(class, header)
		if class == classArray && !header && in.byKey[name+"."+delegateOption] != nil {
			spec.Class, r.verdicts[s] = class, same("same output as "+delegateOption)
		}
	}
	for _, o := range in.order {
		option, ok := strings.CutPrefix(o.key, name+".")
		if !ok || o.overridden != "" || option == "plugin.version" {
			continue
		}
		if o.unresolved != nil {
			r.verdicts[o] = later(o.unresolved)
			continue
		}
		v := r.decideConverterOption(spec.Class, option, o)
		if r.verdicts[o] = v; v.decision == Honoured {
			spec.Options[option] = strings.TrimSpace(o.value)
		}
	}
	if d := spec.Options[delegateOption]; d != "" {
		spec.Options[delegateOption] = converterNames[d]
	}
	if class := delegate(spec); usesRegistry(class) && r.verdicts[s].decision == Honoured {
		prefix := name + "."
		if delegates(spec.Class) {
			prefix += delegateOption + "."
		}
		r.verdicts[s] = r.needRegistry(class, func(option string) bool { return in.byKey[prefix+option] != nil })
	}
	if v := r.verdicts[s]; header && v.decision == Honoured && takes(spec) != "" && r.contextHeaders() > 0 {
		r.verdicts[s] = refused("the context headers are text, and "+short(spec.Class)+" accepts "+takes(spec)+" only, so Debezium's task fails",
			"set extended.headers.enabled=false, or use SimpleHeaderConverter")
	}
	return spec
}

// contextHeaders is how many there will be.
func (r *reading) contextHeaders() int {
	if r.opt.NoContextHeaders || r.is("extended.headers.enabled", "true", "false") {
		return 0
	}
	return r.version.contextHeaders()
}

func (r *reading) decideConverter(name string, header bool) (class string, v verdict) {
	class, ok := converterNames[name]
	switch {
	case name == classBuffer && !r.version.atLeast(2, 0):
		return classBinary, same("same output as BinaryDataConverter, the class's name since Debezium 2.0")
	case name == classBuffer:
		return "", refused("Debezium "+r.version.String()+" does not have this class", "use "+classBinary+", which produces the same output")
	case ok && header && usesRegistry(class):
		return "", refused("walpost does not write headers with a schema registry", "use SimpleHeaderConverter, which is the default")
	case ok && usesRegistry(class):
		return class, same("same output as " + short(class) + ", with schemas in the registry")
	case ok && (class != classSimple || header):
		return class, same("same output as " + short(class))
	case ok:
		return "", refused("SimpleHeaderConverter converts only headers", converterHint)
	case name == "ByteArrayConverter", name == "ByteArray":
		return "", refused("Kafka and Debezium each have a class of this name", "use "+classBytes)
	case name == classArray:
		return "", refused("without "+delegateOption+" it does not accept the bytes of the PostgreSQL connector, so Debezium's task fails",
			"use "+classBinary)
	case strings.ContainsAny(name, `"'`):
		return "", refused("the quotes are part of the value, so Kafka Connect finds no such class", "remove the quotes")
	case name == "":
		return "", refused("no class is specified", converterHint)
	}
	if why := foreign(name); why != "" {
		return "", refused(why, converterHint)
	}
	for known := range converterNames {
		if strings.Contains(known, ".") && strings.EqualFold(short(known), short(name)) {
			return "", refused("this class is not in any version known to walpost, so Kafka Connect rejects it", "did you mean "+known+"?")
		}
	}
	return "", refused("walpost does not support this converter", converterHint)
}

// decideConverterOption knows the options by the converter's class.
func (r *reading) decideConverterOption(class, option string, s *setting) verdict {
	value := strings.ToLower(strings.TrimSpace(s.value))
	switch class {
	case classString:
		if option == "converter.encoding" {
			if slices.Contains([]string{"utf-8", "utf8"}, value) {
				return same("UTF-8")
			}
			return refused("walpost writes UTF-8", "remove it")
		}
		return ignored("StringConverter has no such option, so it has no effect")
	case classJSON:
		return r.decideJSONOption(option, s)
	case classBinary, classArray:
		return r.decideBinaryOption(option, s)
	case classApicurioAvro, classApicurioJSON, classConfluentAvro, classProtobuf, classJSONSchema:
		return r.decideRegistryOption(class, option, s)
	case classBytes, classSimple:
		return ignored(short(class) + " has no options, and Kafka Connect ignores it")
	}
	if isNumber(class) {
		return ignored(short(class) + " has no options that affect serialization")
	}
	return ignored("an option of an unsupported converter")
}

func (r *reading) decideJSONOption(option string, s *setting) verdict {
	value := strings.ToLower(strings.TrimSpace(s.value))
	switch option {
	case "schemas.enable", "replace.null.with.default":
		if _, hint := parseBool(s); hint != "" {
			return malformed(s, hint)
		}
		return same("an option of JsonConverter")
	case "decimal.format":
		if value != "base64" && value != "numeric" {
			return malformed(s, "use BASE64 or NUMERIC")
		}
		return same("an option of JsonConverter")
	case "schemas.cache.size":
		return ignored("only limits the size of a cache")
	case "schema.content":
		if value == "" {
			return moot("the schema is derived from the column")
		}
		return refused("walpost writes the schema of the column", "remove it")
	}
	return r.idle("JsonConverter", option, s, "schemas.enable", "decimal.format", "replace.null.with.default")
}

// idle is the verdict on an option that a class does not have.
func (r *reading) idle(class, option string, s *setting, options ...string) verdict {
	why := class + " has no such option, so it has no effect"
	if near, ok := r.closest(option, options); ok {
		return misspelt(why, fmt.Sprintf("did you mean %q?", strings.TrimSuffix(s.written, option)+near))
	}
	return ignored(why)
}

func (r *reading) decideBinaryOption(option string, s *setting) verdict {
	if option == delegateOption {
		class, v := r.decideConverter(strings.TrimSpace(s.value), false)
		if class == classBytes || class == classBinary {
			return refused("the delegate converter must handle non-binary values", "use JsonConverter or StringConverter")
		}
		return v
	}
	rest, ok := strings.CutPrefix(option, delegateOption+".")
	if !ok {
		return ignored("the delegate's options are read only with the prefix " + delegateOption + ".")
	}
	prefix := strings.TrimSuffix(s.key, "."+rest)
	class := converterNames[r.anyValue(prefix)]
	if class == "" {
		return ignored("the value contains no " + delegateOption)
	}
	return r.decideConverterOption(class, rest, s)
}

// anyValue looks in both files.
func (r *reading) anyValue(key string) string {
	if v, ok := r.connector.get(key); ok {
		return v
	}
	v, _ := r.worker.get(key)
	return v
}

// missingConverter decides where a converter is in neither file.
func missingConverter(kind string) decide {
	return func(r *reading, s *setting) verdict {
		name := kind + ".converter"
		if r.server || r.worker.byKey[name] != nil {
			return verdict{} // said at debezium.format, or in the worker's file
		}
		if kind == "header" {
			s.value = classSimple
			return same("same output as SimpleHeaderConverter")
		}
		hint := "pass the worker's file with --worker, or add " + name + " with the worker's value"
		if r.worker.order != nil {
			hint = "add " + name + " to one of the files, with all its options; for a connector that is read from Kafka Connect, pass the worker's file with --worker"
		}
		return refused("not set in either file; walpost assumes no default, because it determines serialization and partitioning", hint)
	}
}
