package connectorconfig

import (
	"strings"
	"time"

	"github.com/walpost/walpost/internal/debezium/router"
)

const (
	schemaNaming = "io.debezium.schema.SchemaTopicNamingStrategy"
	// defaultNaming is no default for PostgreSQL.
	defaultNaming = "io.debezium.schema.DefaultTopicNamingStrategy"
)

// topicNameRules are about the topics beside those of the router.
func topicNameRules() []rule {
	return []rule{
		{key: "heartbeat.interval.ms", def: "0", decide: decideHeartbeat},
		{key: "heartbeat.action.query", decide: text("runs with every heartbeat, in the outbox's database", func(r *reading, v string) { r.spec.HeartbeatQuery = v })},
		{key: "topic.heartbeat.prefix", decide: text("prefix of the heartbeat topic's name", func(*reading, string) {})},
		{key: "topic.heartbeat.name", decide: func(r *reading, s *setting) verdict {
			if strings.TrimSpace(s.value) != "" && !r.version.atLeast(3, 6) {
				return r.laterOption(false, "the heartbeat topic begins with topic.heartbeat.prefix", "set debezium.version to 3.6 if you run that version")
			}
			return same("the heartbeat topic")
		}},
		{key: "topic.delimiter", decide: text("separator in the heartbeat topic's name", func(r *reading, v string) { r.spec.Router.TopicDelimiter = v })},
		{key: "topic.cache.size", decide: ignore("walpost needs no topic name cache")},
		{key: "topic.transaction", decide: text("suffix of the transaction metadata topic's name", func(*reading, string) {})},
		{key: "topic.naming.strategy", decide: func(r *reading, s *setting) verdict {
			if r.spec.Router.NoSchema = strings.TrimSpace(s.value) == defaultNaming; r.spec.Router.NoSchema {
				return same("topic names of non-outbox tables, and schema names, omit the table's schema")
			}
			return refuseUnless([]string{"", schemaNaming}, "walpost cannot run a Java class", "remove it; the router names the topics of events")(r, s)
		}},
		{key: "topic.naming.strategy.class", decide: refuse("walpost cannot run a Java class", "remove it")},
		{key: "transaction.metadata.factory", decide: refuseUnless([]string{"", "io.debezium.pipeline.txmetadata.DefaultTransactionMetadataFactory"},
			"walpost cannot run a Java class", "remove it")},
		{key: "provide.transaction.metadata", decide: decideTransactions},
		{key: "message.prefix.include.list", decide: decidePrefixes(false)},
		{key: "message.prefix.exclude.list", decide: decidePrefixes(true)},
		{key: "extended.headers.enabled", def: "true", decide: withValue(parseBool, decideExtendedHeaders)},
	}
}

func decideHeartbeat(r *reading, s *setting) verdict {
	v := millis("a record on the heartbeat topic, at this interval", func(r *reading, v time.Duration) { r.spec.HeartbeatInterval = v })(r, s)
	if v.severity == SeverityRefused {
		return v
	}
	if r.spec.HeartbeatInterval == 0 {
		return same("no heartbeats; walpost confirms an idle slot without them")
	}
	return r.takesStructs(v, "a heartbeat", r.heartbeatTopic(), "turn heartbeats off, which walpost does not need; or use BinaryDataConverter with delegate.converter.type")
}

func decideExtendedHeaders(r *reading, s *setting, on bool) verdict {
	n := r.version.contextHeaders()
	switch {
	case n == 0 && s.set && !r.opt.NoContextHeaders:
		return ignored("Debezium " + r.version.String() + " has no context headers")
	case n == 0 || !on:
		return same("no context headers")
	case r.opt.NoContextHeaders:
		return differs(Honoured, "no context headers, because debezium.context_headers disables them", "Debezium "+r.version.String()+" adds them", "")
	default:
		r.spec.Router.ContextHeaders = n
		return same("the __debezium.context.* headers of Debezium " + r.version.String())
	}
}

// decidePrefixes chooses among logical messages.
func decidePrefixes(exclude bool) decide {
	return func(r *reading, s *setting) verdict {
		patterns, bad := r.patterns(s)
		switch {
		case bad != nil:
			return *bad
		case len(patterns) == 0:
			return moot("all logical messages are published")
		case exclude && r.value("message.prefix.include.list", "") != "":
			return refused("set together with message.prefix.include.list, which Debezium does not accept", "keep one of them")
		}
		r.spec.Router.MessagePrefixes, r.spec.Router.OtherPrefixes = patterns, exclude
		return same("chooses the logical messages that are published")
	}
}

// decideTransactions: its records are structs.
func decideTransactions(r *reading, s *setting) verdict {
	v := boolean("publishes a record at the start and at the end of each transaction", "no transaction metadata records", func(*reading, bool) {})(r, s)
	if v.severity == SeverityRefused || !strings.EqualFold(strings.TrimSpace(s.value), "true") {
		return v
	}
	return r.takesStructs(v, "a transaction metadata record", r.transactionTopic(), "set provide.transaction.metadata=false; or use BinaryDataConverter with delegate.converter.type")
}

// takesStructs refuses what Debezium's task fails at: a converter that does not take
// structs. No converter sees a record that a transform drops, and the task passes over
// such records with errors.tolerance=all.
func (r *reading) takesStructs(v verdict, what, topic, hint string) verdict {
	if router.DropsOwn(&r.spec.Router, topic) {
		return same(what + " is produced, but a transform drops it")
	}
	for _, c := range []ConverterSpec{r.spec.Key, r.spec.Value} {
		if only := takes(c); only != "" && r.tolerates() {
			return noted("none is published: "+what+" is a struct, and "+short(c.Class)+" accepts "+only+" only", "Kafka Connect also drops them, because of errors.tolerance=all")
		} else if only != "" {
			return refused(what+" is a struct, and "+short(c.Class)+" accepts "+only+" only, so Debezium's task fails", hint)
		}
	}
	if isString(r.spec.Key) || isString(r.spec.Value) {
		return noted(v.does+"; StringConverter writes it as Struct{…}, as with Debezium", "")
	}
	return v
}

// tolerates says that Kafka Connect leaves out a record that a converter does not take, and goes on.
func (r *reading) tolerates() bool { return !r.server && r.is("errors.tolerance", "none", "all") }

// transactionTopic is where records of transactions go.
func (r *reading) transactionTopic() string {
	if !r.version.atLeast(2, 0) {
		return strings.ReplaceAll(r.value("topic.transaction", "${database.server.name}.transaction"), "${database.server.name}", r.value("topic.prefix", ""))
	}
	return r.value("topic.prefix", "") + r.value("topic.delimiter", ".") + r.value("topic.transaction", "transaction")
}

// idleHeartbeat is the interval that lsn.flush.mode=connector_and_driver brings.
const idleHeartbeat = 10 * time.Minute

// heartbeatTopic is where heartbeats go.
func (r *reading) heartbeatTopic() string {
	if name := r.value("topic.heartbeat.name", ""); name != "" && r.version.atLeast(3, 6) {
		return name
	}
	return r.value("topic.heartbeat.prefix", "__debezium-heartbeat") + r.value("topic.delimiter", ".") + r.value("topic.prefix", "")
}
