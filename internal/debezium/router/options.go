package router

import (
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/debezium/column"
	"github.com/walpost/walpost/internal/debezium/javaregex"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/debezium/transform"
)

// Options of the router, by the names of io.debezium.transforms.outbox.EventRouter,
// and of what surrounds it in the connector. New checks them; the zero value of
// a string is the option's default.
type Options struct {
	FieldEventID            string // table.field.event.id; id
	FieldEventKey           string // table.field.event.key; aggregateid
	FieldEventPayload       string // table.field.event.payload; payload
	FieldEventTimestamp     string // table.field.event.timestamp; none
	FieldEventSchemaVersion string // table.field.event.schema.version; none
	// Placement is table.fields.additional.placement as written; HasPlacement
	// tells an empty one, which is an error, from none.
	Placement      string
	HasPlacement   bool
	MissingIgnored bool   // table.field.additional.missing=ignore, or the older error.on.missing=false
	OpInvalid      string // table.op.invalid.behavior: warn, error, fatal
	ExpandJSON     bool   // table.expand.json.payload
	ExpandLimit    int64  // of each kafkaconnect.Budget; zero: none
	JSONNull       string // table.json.payload.null.behavior: ignore, optional_bytes
	JSONEmptyArray string // table.json.payload.empty.array.behavior: ignore, optional_string (3.7)
	RouteByField   string // route.by.field; aggregatetype
	TopicRegex     string // route.topic.regex; (?<routedByValue>.*)
	TopicReplace   string // route.topic.replacement; outbox.event.${routedByValue}
	TombstoneEmpty bool   // route.tombstone.on.empty.payload
	TopicPrefix    string // topic.prefix of the connector
	ContextHeaders int    // 0, 3 or 4: the __debezium.context.* headers of the emulated version
	RunID          string // the fourth context header
	TraceColumn    string // records.trace_column
	// Early is Debezium 1.x: the key may come from another column, all rows share one
	// envelope schema, and messages have fewer fields.
	Early bool
	// Release is the emulated version with its patch number, which decides about expanded payloads and
	// the fields of change events and messages; zero: DefaultVersion.
	Release [3]int
	// FieldEventPayloadID is table.field.event.payload.id of Debezium 1.x, the column
	// of the key where FieldEventKey is none or NULL; aggregateid.
	FieldEventPayloadID string
	// NameAdjustment is schema.name.adjustment.mode: none, avro, avro_unicode.
	NameAdjustment string
	// FieldAdjustment is field.name.adjustment.mode, which changes the names of columns
	// before the router looks for them.
	FieldAdjustment string
	// OldDeletes says that ExtractNewRecordState has the options of Debezium up to 3.1.
	OldDeletes bool
	// Before and After are the transforms on both sides of the router; Predicate says
	// which records it sees.
	Before, After []transform.Config
	Predicate     *transform.Predicate
	Server        bool // Debezium Server: no partition, no timestamp, null headers left out
	Modes         column.Modes
	Key           kafkaconnect.Converter
	Value         kafkaconnect.Converter
	Header        kafkaconnect.Converter
	// NoDebugText refuses tables whose bytes or structs StringConverter would print
	// as Java's debug text.
	NoDebugText   bool
	MessageTopics bool // publish pg_logical_emit_message on <topic.prefix>.message
	// Columns are regular expressions over schema.table.column: rows have no column that
	// one of them matches, or only those if OnlyColumns is set. Keys have them all.
	Columns     []string
	OnlyColumns bool
	// KeyColumns are regular expressions over schema.table.column, of columns that make
	// the key of a row in place of the primary key.
	KeyColumns []string
	// MessagePrefixes are regular expressions of which one has to match a message's
	// prefix, or none if OtherPrefixes is set; without any all are published.
	MessagePrefixes []string
	OtherPrefixes   bool
	HeartbeatTopic  string
	// TransactionTopic gets a record where a transaction begins and one where it ends;
	// empty: there are none.
	TransactionTopic string
	Skipped          string // skipped.operations: a list of c, u, d, t
	SkipUnchanged    bool   // skip.messages.without.change
	NoTombstones     bool   // tombstones.on.delete=false
	DatabaseName     string // for the source block of a logical message
	Version          string // of the emulated Debezium, for the same; DefaultVersion
	TopicDelimiter   string // topic.delimiter; "."
	// NoSchema is Debezium's DefaultTopicNamingStrategy: topics of tables, and names of schemas, are without
	// the schema of the table.
	NoSchema bool
	// Unavailable is unavailable.value.placeholder, which stands for a TOASTed value
	// that an update did not send; DefaultUnavailable.
	Unavailable string
	// Now is the clock that stamps records; time.Now.
	Now func() time.Time
	// Log gets what Debezium would log of a row; nil: nothing.
	Log *zap.Logger
}

// before says that the emulated version is older than a release, of which the patch number may be left out.
func (o *Options) before(release ...int) bool {
	if o.Release == [3]int{} {
		return o.Early || slices.Compare([]int{3, 6, 1}, release) < 0
	}
	return slices.Compare(o.Release[:], release) < 0
}

// What the empty Options mean.
const (
	DefaultVersion      = "3.6.1.Final"
	DefaultTopicRegex   = "(?<routedByValue>.*)"
	DefaultTopicReplace = "outbox.event.${routedByValue}"
	DefaultUnavailable  = "__debezium_unavailable_value"
)

// Table is what the catalog says about an outbox table when a plan is compiled.
type Table struct {
	Schema  string
	Name    string
	Columns []column.Info // of the relation, in any order; matched by name
	// Key names the columns of the primary key in its order. When it is empty, they
	// are the columns with Info.Key, in the relation's order.
	Key []string
}

// patterns compiles those of a list.
func patterns(key string, list []string) ([]*javaregex.Regexp, error) {
	var all []*javaregex.Regexp
	for _, pattern := range list {
		re, err := javaregex.CompileFold(pattern)
		if err != nil {
			return nil, optionError(key, pattern, err.Error(), problem.HintOr(err, "correct the option's value"))
		}
		all = append(all, re)
	}
	return all, nil
}
