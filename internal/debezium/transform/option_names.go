package transform

import "strings"

// optionNames are all options that transforms and predicates have, by class without package, $Key
// and $Value.
var optionNames = map[string]string{
	"InsertHeader":       "header value.literal",
	"DropHeaders":        "headers",
	"RegexRouter":        "regex replacement",
	"Filter":             "",
	"TimestampRouter":    "topic.format timestamp.format",
	"HeaderFrom":         "fields headers operation replace.null.with.default",
	"InsertField":        "topic.field partition.field offset.field timestamp.field static.field static.value replace.null.with.default",
	"ReplaceField":       "exclude include blacklist whitelist renames replace.null.with.default",
	"SetSchemaMetadata":  "schema.name schema.version replace.null.with.default",
	"HoistField":         "field",
	"ExtractField":       "field field.syntax.version replace.null.with.default",
	"Cast":               "spec replace.null.with.default",
	"TimestampConverter": "field target.type format unix.precision replace.null.with.default",
	"MaskField":          "fields replacement replace.null.with.default",
	"Flatten":            "delimiter",
	"ValueToKey":         "fields replace.null.with.default",

	"ExtractNewRecordState": "delete.tombstone.handling.mode route.by.field add.fields add.fields.prefix add.headers add.headers.prefix " +
		"replace.null.with.default drop.fields.header.name drop.fields.from.key drop.fields.keep.schema.compatible",
	"TimezoneConverter":         "converted.timezone include.list exclude.list",
	"ExtractChangedRecordState": "header.changed.name header.unchanged.name",
	"ExtractSchemaToNewRecord":  "",
	"PartitionRouting":          "partition.payload.fields partition.topic.num partition.hash.function",
	"SchemaChangeEventFilter":   "schema.change.event.exclude.list",
	"ActivateTracingSpan":       "tracing.span.context.field tracing.span.context.format tracing.operation.name tracing.with.context.field.only",

	"TopicNameMatches":  "pattern",
	"HasHeaderKey":      "name",
	"RecordIsTombstone": "",
}

// OptionNames are the options of a transform or a predicate that walpost has. ok is false where they
// are not known.
func OptionNames(class string) (names []string, ok bool) {
	name, _, _ := strings.Cut(class[strings.LastIndexByte(class, '.')+1:], "$")
	text, ok := optionNames[name]
	return strings.Fields(text), ok
}
