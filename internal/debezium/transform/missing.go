package transform

import (
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
)

// others are the transforms that Debezium has had since 1.9 and that walpost does not have.
var others = []string{
	"ByLogicalTableRouter", "ToLogicalTopicRouter", "TopicRegexRouter", "ContentBasedRouter", "Filter", "HeaderToValue", "EnforceRecordSize",
	"GeometryFormatTransformer", "SwapGeometryCoordinates", "VectorToJsonConverter", "openlineage.OpenLineage",
	"partitions.ComputePartition", "tracing.ActivateTracingSpan", "outbox.EventRouter",
}

// missing is the fault of a transform that walpost does not have. Some exist nowhere: a user who looks
// for the cause then looks at the name.
func missing(class string) *Error {
	if name, ok := strings.CutPrefix(class, kafka); ok { // walpost has all of them
		if classes[name].sided {
			return &Error{Err: problem.New("Kafka Connect does not accept it without $Key or $Value", "use "+name+"$Value, or "+name+"$Key")}
		}
		return &Error{Err: problem.New("Kafka Connect has no such transform, and does not accept the connector either", "correct its name, or remove it")}
	}
	if name, ok := strings.CutPrefix(class, debezium); ok && !slices.Contains(others, name) {
		return &Error{Err: problem.New("Debezium has no such transform, so Kafka Connect does not accept the connector either",
			"correct its name, or remove it")}
	}
	return &Error{Err: problem.New("walpost does not support this transform, which may change records", hint(class))}
}

// hint says what to do about a transform that walpost does not have.
func hint(class string) string {
	switch class[strings.LastIndexByte(class, '.')+1:] {
	case "ByLogicalTableRouter", "ToLogicalTopicRouter", "TopicRegexRouter":
		return "remove it, and name the topics with the router's route.topic.regex and route.topic.replacement, or with RegexRouter"
	case "ExpandJSON$Value", "ExpandJSON":
		return "remove it, and use the router's table.expand.json.payload"
	case "DecodeLogicalDecodingMessageContent":
		return "keep using Debezium for this connector: without the transform, events that are written as logical messages would not reach their topics"
	}
	if class == debezium+"Filter" {
		return "remove it if it passes every outbox insert; otherwise use Kafka's Filter with a TopicNameMatches predicate"
	}
	const otherwise = ". If it only sets the topic, key or headers from columns, use walpost's own mapping instead of the connector's file " +
		"(docs/records.md); otherwise keep using Debezium"
	if strings.HasPrefix(class, "io.debezium.") {
		return "remove it if consumers do not depend on it" + otherwise
	}
	return "remove it if consumers do not depend on it, or if it changes only the Java type of the payload" + otherwise
}
