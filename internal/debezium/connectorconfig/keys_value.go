package connectorconfig

import (
	"encoding/hex"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
)

// valueRules decide what a column's value looks like.
func valueRules() []rule {
	return []rule{
		{key: "binary.handling.mode", def: "bytes", decide: oneOf([]string{"bytes", "base64", "base64-url-safe", "hex"},
			"representation of bytea values", func(r *reading, v string) { r.spec.Modes.Binary = v })},
		{key: "decimal.handling.mode", def: "precise", decide: oneOf([]string{"precise", "double", "string"},
			"representation of numeric values", func(r *reading, v string) { r.spec.Modes.Decimal = v })},
		{key: "time.precision.mode", def: "adaptive", decide: decideTimeMode},
		{key: "hstore.handling.mode", def: "json", decide: oneOf([]string{"json", "map"},
			"representation of hstore values", func(r *reading, v string) { r.spec.Modes.HStore = v })},
		{key: "interval.handling.mode", def: "numeric", decide: oneOf([]string{"numeric", "string"},
			"representation of interval values", func(r *reading, v string) { r.spec.Modes.Interval = v })},
		{key: "money.fraction.digits", def: "2", decide: number("fractional digits of money values", func(r *reading, v int) { r.spec.Modes.MoneyDigits = v })},
		{key: "include.unknown.datatypes", def: "false", decide: boolean("columns of types unknown to Debezium are published as bytes", "columns of types unknown to Debezium are omitted", func(r *reading, v bool) { r.spec.Modes.IncludeUnknown = v })},
		{key: "event.converting.failure.handling.mode", def: "warn", decide: oneOf([]string{"warn", "fail", "skip"},
			"handling of values that cannot be converted", func(r *reading, v string) { r.spec.Modes.Failure = v })},
		{key: "event.processing.failure.handling.mode", decide: func(_ *reading, s *setting) verdict {
			switch strings.ToLower(strings.TrimSpace(s.value)) {
			case "fail":
				return moot("an unreadable event stalls the relay")
			case "warn", "skip", "ignore":
				return differs(Ignored, "an unreadable event stalls the relay", "Debezium drops it", "set it to fail to match walpost's behaviour")
			default:
				return malformed(s, "use one of fail, warn, skip")
			}
		}},
		{key: "unavailable.value.placeholder", decide: decidePlaceholder},
		{key: "schema.name.adjustment.mode", decide: oneOf([]string{"none", "avro", "avro_unicode"}, "adjustment of schema names", func(r *reading, v string) {
			r.spec.Router.NameAdjustment = v
		})},
		{key: fieldNames, decide: decideFieldNames},
		{key: "column.propagate.source.type", decide: visibleSchemas("", "it adds parameters to schemas")},
		{key: "datatype.propagate.source.type", decide: visibleSchemas("", "it adds parameters to schemas")},
		{key: "include.schema.comments", decide: visibleSchemas("false", "it adds the columns' comments to schemas")},
		{key: "include.schema.changes", decide: ignore("this connector publishes no schema change records")},
		{key: "converters", decide: refuseUnless([]string{""}, "walpost cannot run Java classes that alter values", "remove it")},
		{key: "post.processors", decide: refuseUnless([]string{""}, "walpost cannot run Java classes that alter rows", "remove it")},
		{key: "sourceinfo.struct.maker", decide: refuseUnless([]string{"", "io.debezium.connector.postgresql.PostgresSourceInfoStructMaker"},
			"walpost cannot run a Java class", "remove it")},
		{key: "tombstones.on.delete", decide: withValue(parseBool, func(r *reading, _ *setting, v bool) verdict {
			if r.predicateSet() {
				r.spec.Router.NoTombstones = !v
				return same("whether a tombstone follows a delete in a table that the router's predicate excludes")
			}
			return ignored("the router drops deletes and their tombstones")
		})},
	}
}

// decidePlaceholder: in hexadecimal digits it can be any bytes.
func decidePlaceholder(r *reading, s *setting) verdict {
	r.spec.Router.Unavailable = s.value
	if digits, ok := strings.CutPrefix(s.value, "hex:"); ok {
		b, err := hex.DecodeString(digits)
		if err != nil {
			return malformed(s, "use hex: and two digits for each byte")
		}
		r.spec.Router.Unavailable = string(b)
	}
	return same("placeholder for an unchanged TOAST value that an update did not send")
}

const fieldNames = "field.name.adjustment.mode"

// decideFieldNames: columns get other names before the router sees them, if theirs do not
// fit Avro.
func decideFieldNames(r *reading, s *setting) verdict {
	mode := strings.ToLower(strings.TrimSpace(s.value))
	if s.written == "sanitize.field.names" {
		on, hint := parseBool(s)
		if hint != "" {
			return malformed(s, hint)
		}
		mode = map[bool]string{true: "avro", false: "none"}[on]
	}
	switch mode {
	case "none":
		return same("the default: names are unchanged unless a converter writes Avro")
	case "avro", "avro_unicode":
		r.spec.Router.FieldAdjustment = mode
		if column := r.renamed(); column != "" {
			return refused("it renames column "+column+" before the router looks for it, so Debezium's task fails", "remove it")
		}
		return same("the router finds columns by their Avro-compatible names")
	default:
		return malformed(s, "use one of none, avro, avro_unicode")
	}
}

// renamed is a column that the router needs and does not find, because it has another name
// by then.
func (r *reading) renamed() string {
	ignored := strings.EqualFold(r.routerValue("table.field.additional.missing", ""), "ignore") ||
		strings.EqualFold(r.routerValue("table.fields.additional.error.on.missing", ""), "false")
	for _, column := range r.routerColumns(!ignored) {
		if r.spec.Router.FieldName(column) != column {
			return column
		}
	}
	return ""
}

// avroFields says that Debezium makes the columns' names fit Avro by itself. It looks at the
// connector's own converters, and only for the whole names of these classes.
func (r *reading) avroFields() bool {
	for _, key := range []string{"key.converter", "value.converter"} {
		if class := r.value(key, ""); class == classConfluentAvro || class == classApicurioAvro {
			return true
		}
	}
	return false
}

func decideTimeMode(r *reading, s *setting) verdict {
	modes := []string{"adaptive", "adaptive_time_microseconds", "connect", "isostring", "microseconds", "nanoseconds", "structured"}
	v := oneOf(modes, "representation of dates and times", func(r *reading, v string) { r.spec.Modes.Time = v })(r, s)
	if r.spec.Modes.Time == "structured" {
		return differs(Honoured, "a table is refused if its records use a date, time or interval column; other records are unaffected",
			"Debezium 3.7.1 publishes such values as structs", problem.Do("run %q to find such columns", walpost.Check))
	}
	if r.spec.Modes.Time == "connect" && (isString(r.spec.Key) || isString(r.spec.Value)) {
		v.severity = SeverityNote
		v.difference = "StringConverter prints dates in the JVM's time zone, which walpost assumes is UTC"
	}
	return v
}

// visibleSchemas refuses what changes schemas, where they can be seen.
func visibleSchemas(harmless, what string) decide {
	return func(r *reading, s *setting) verdict {
		if strings.EqualFold(strings.TrimSpace(s.value), harmless) {
			return moot("the default value has no effect")
		}
		if r.schemasVisible() {
			return refused(what+", and the records include their schemas", "remove it, or set schemas.enable=false")
		}
		return ignored(what + ", but the records do not include schemas")
	}
}
