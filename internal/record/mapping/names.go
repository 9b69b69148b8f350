package mapping

import (
	"slices"
	"strings"
	"unicode"

	"github.com/walpost/walpost/internal/config"
)

// role describes the columns that usually have one meaning.
type role struct {
	kinds kind
	names []string // normalized, the most telling first
}

var (
	idRole      = role{kindText | kindUUID | kindInteger | kindBytes, []string{"id", "uuid", "guid", "uid", "ulid", "identifier"}}
	payloadRole = role{kindText | kindJSON | kindBytes | kindLargeObject, []string{"payload", "body", "content", "serializedevent", "data", "value", "message", "msg"}}
	headersRole = role{kindText | kindJSON, []string{"headers", "header", "metadata", "meta"}}
	keyRole     = role{kindText | kindUUID | kindInteger | kindBytes, []string{
		"key", "partitionkey", "orderingkey", "aggregateid", "aggregaterootid", "aggregatekey", "aggregateidentifier", "aggregateuuid",
		"entityid", "entitykey", "streamid", "subjectid", "resourceid", "objectid", "groupid",
	}}
	aggregateTypeRole = role{kindText, []string{
		"aggregatetype", "aggregateroottype", "aggregatename", "aggregate", "entitytype", "entityname", "entity", "streamtype", "subjecttype", "resourcetype", "objecttype",
	}}
	typeRole      = role{kindText, []string{"type", "typename", "name", "kind", "payloadtype", "action", "event"}}
	topicRole     = role{kindText, []string{"topic", "topicname", "destinationtopic", "targettopic", "destination"}}
	partitionRole = role{kindInteger, []string{"partition"}}
)

// Names often say what the column belongs to, and how it is encoded: message_body, payloadJson.
var (
	prefixes = []string{"event", "domainevent", "message", "msg", "kafka", "record", "outbox", "serialized", ""}
	suffixes = []string{"", "json", "bytes", "text", "blob", "data"}
)

// rank is lower the better a column fits the role, and negative if it does not fit.
func (r role) rank(c *Column) int {
	if !c.is(r.kinds) {
		return -1
	}
	name := normalize(c.Name)
	for i, usual := range r.names {
		for j, prefix := range prefixes {
			if rest, ok := strings.CutPrefix(name, prefix+usual); ok && (rest == "" || r.kinds&kindJSON != 0 && slices.Contains(suffixes, rest)) {
				return i*len(prefixes) + j
			}
		}
	}
	return -1
}

// normalize makes snake_case, camelCase and PascalCase spellings of a name equal.
func normalize(name string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return unicode.ToLower(r)
		}
		return -1
	}, name)
}

// usualHeaders gives the header for each normalized name of a column that consumers usually need.
var usualHeaders = map[string]string{
	"tenant": "tenant_id", "tenantid": "tenant_id", "traceparent": "traceparent", "tracestate": "tracestate", "traceid": "trace_id",
	"spanid": "span_id", "tracecontext": "trace_context", config.UsualTraceColumn: config.UsualTraceColumn, "correlationid": "correlation_id",
	"causationid": "causation_id", "conversationid": "conversation_id", "contenttype": "content_type", "schemaversion": "schema_version",
	"aggregateversion": "aggregate_version", "occurredat": "occurred_at", "occurredon": "occurred_at", "listenerid": listenerHeader,
}

// IsTraceColumn reports whether a name is a spelling of config.UsualTraceColumn.
func IsTraceColumn(name string) bool { return normalize(name) == config.UsualTraceColumn }

// isBookkeeping reports whether a name suggests a column about delivery, which is never the payload.
func isBookkeeping(name string) bool {
	name = normalize(name)
	return slices.ContainsFunc([]string{"error", "exception", "failure", "status", "state", "result", "version", "lock"}, func(word string) bool {
		return strings.Contains(name, word)
	})
}
