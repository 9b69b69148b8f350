package connectorconfig

import (
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
)

// connectRules are those of Kafka Connect itself. Transforms and converters are
// decided about beforehand.
func connectRules() []rule {
	const offsets = "the position is kept in the slot, not in Kafka Connect"
	const restart = "walpost retries transient failures indefinitely"
	return []rule{
		{key: "tasks.max", decide: ignore("this connector always has one task")},
		{key: "tasks.max.enforce", decide: ignore("this connector has one task")},
		{key: "transforms", show: true, decide: decideNoTransforms},
		{key: "predicates", decide: ignore("no transform uses a predicate")},
		{key: "initial_state", decide: ignore("applies only to Kafka Connect's REST API")},
		{key: "key.converter", show: true, decide: missingConverter("key")},
		{key: "value.converter", show: true, decide: missingConverter("value")},
		{key: "header.converter", show: true, decide: missingConverter("header")},
		{key: "connector.plugin.version", decide: ignore("no plugin is loaded")},
		{key: "key.converter.plugin.version", decide: ignore("no plugin is loaded")},
		{key: "value.converter.plugin.version", decide: ignore("no plugin is loaded")},
		{key: "header.converter.plugin.version", decide: ignore("no plugin is loaded")},
		{key: "config.action.reload", decide: ignore("walpost reads its configuration when it starts")},
		{key: "config.providers", decide: ignore("Kafka Connect reads it only from the worker's file")},
		{key: "config.providers.*", decide: ignore("Kafka Connect reads it only from the worker's file")},
		{key: "errors.tolerance", decide: decideTolerance},
		{key: "errors.max.retries", decide: withValue(atLeast(-1), decideMaxRetries)},
		{key: "errors.retry.timeout", decide: ignore(restart)},
		{key: "errors.retry.delay.max.ms", decide: ignore(restart)},
		{key: "errors.retry.delay.initial.ms", decide: ignore(restart)},
		{key: "errors.log.*", decide: ignore("walpost logs events that it cannot publish, without their content")},
		{key: "errors.deadletterqueue.*", decide: ignore("Kafka Connect has no dead letter queue for sources")},
		{key: "retriable.restart.connector.wait.ms", decide: ignore(restart)},
		{key: "custom.retriable.exception", decide: ignore(restart)},
		{key: "offset.flush.*", decide: ignore(offsets)},
		{key: "offset.storage", decide: ignore(offsets)},
		{key: "offset.storage.*", decide: ignore(offsets)},
		{key: "offset.commit.policy", decide: ignore(offsets)},
		{key: "offsets.storage.topic", decide: ignore(offsets)},
		{key: "config.storage.topic", decide: ignore("an internal topic of the worker; walpost only refuses to publish to it")},
		{key: "status.storage.topic", decide: ignore("an internal topic of the worker; walpost only refuses to publish to it")},
		{key: "exactly.once.support", decide: func(_ *reading, s *setting) verdict {
			switch strings.ToLower(strings.TrimSpace(s.value)) {
			case "requested":
				return ignored("applies only if the worker supports it; walpost does its own deduplication after a crash")
			case "required":
				return notOnce
			default:
				return malformed(s, "use requested or required")
			}
		}},
		{key: "transaction.boundary", decide: ignore("walpost does not write events in Kafka transactions")},
		{key: "transaction.boundary.interval.ms", decide: ignore("walpost does not write events in Kafka transactions")},
		{key: topicGroups, decide: decideTopicGroups},
		{key: "topic.creation.*", decide: decideGroupSetting},
	}
}

var notOnce = differs(Ignored, "events are not written in Kafka transactions; walpost does its own deduplication after a crash",
	"Kafka Connect writes events and offsets in one transaction", "have consumers deduplicate by the id header")

// decideTolerance: an event is never dropped. Heartbeats are; see takesStructs.
func decideTolerance(r *reading, s *setting) verdict {
	switch strings.ToLower(strings.TrimSpace(s.value)) {
	case "none":
		return same("a row that cannot be published is not lost")
	case "all":
		decision := Ignored
		if !r.writesStructs() {
			decision = Honoured
		}
		return differs(decision, "an event that cannot be published is quarantined, and later events of its aggregate are blocked",
			"Debezium drops the event and continues", problem.Do("%q shows such events and how to fix them", walpost.QuarantineList))
	default:
		return malformed(s, "use none or all")
	}
}

func decideMaxRetries(_ *reading, _ *setting, n int) verdict {
	if n == -1 {
		return moot("walpost retries transient failures indefinitely")
	}
	return differs(Ignored, "walpost retries transient failures indefinitely", "Debezium stops after this many retries",
		"monitor readiness and the age of the oldest event instead")
}

// otherRules are about the connector's inside: threads, queues and metrics.
func otherRules() []rule {
	const inside = "limits Debezium's internal queue; walpost's limit is relay.in_flight_bytes"
	const metrics = "walpost exports its own metrics"
	return []rule{
		{key: "poll.interval.ms", decide: ignore("walpost publishes events immediately")},
		{key: "max.queue.size", decide: ignore(inside)},
		{key: "max.queue.size.in.bytes", decide: ignore(inside)},
		{key: "max.batch.size", decide: ignore(inside)},
		{key: "query.fetch.size", decide: ignore(inside)},
		{key: "schema.refresh.mode", decide: ignore("walpost reads the catalog when a table changes")},
		{key: "schema.history.*", decide: ignore("the PostgreSQL connector has no schema history")},
		{key: "database.history.*", decide: ignore("the PostgreSQL connector has no schema history")},
		{key: "custom.metric.tags", decide: ignore(metrics)},
		{key: "advanced.metrics.enable", decide: ignore(metrics)},
		{key: "statistics.metrics.enabled", decide: ignore(metrics)},
		{key: "executor.shutdown.timeout.ms", decide: ignore("walpost's shutdown timeout is relay.drain_timeout")},
		{key: "openlineage.*", decide: ignore("walpost does not report lineage; records are unaffected")},
		{key: "guardrail.*", decide: ignore("walpost starts only on outbox tables")},
		{key: "internal.*", decide: ignoreOnly("internal.", "tunes Debezium's own operation",
			"advanced.metrics", "custom.retriable", "legacy.snapshot", "log.position", "offset.activity", "signal", "snapshot.scan",
			"key.converter", "value.converter")},
		{key: "notification.enabled.channels", decide: func(_ *reading, s *setting) verdict {
			for _, channel := range splitList(strings.ToLower(s.value)) {
				if channel == "sink" {
					return differs(Ignored, "walpost sends no notifications; it reports its activity in logs and metrics",
						"Debezium publishes notifications to a separate topic", "monitor readiness instead")
				}
			}
			return ignored("walpost reports its activity in logs and metrics")
		}},
		{key: "notification.sink.topic.name", decide: ignore("applies to the sink notification channel")},
		{key: "notification.http.*", decide: ignore("applies to the http notification channel")},
		{key: "signal.emit.failure.*", decide: ignore("walpost does not support signals")},
		{key: "custom.sanitize.pattern", decide: ignore("it masks keys in Debezium's log")},
		{key: "database.include.list", decide: ignore("a PostgreSQL connector reads only the database in database.dbname")},
		{key: "database.exclude.list", decide: ignore("a PostgreSQL connector reads only the database in database.dbname")},
		{key: "table.ignore.builtin", decide: ignore("system tables are never outbox tables")},
		{key: "legacy.snapshot.max.threads", decide: ignore("a snapshot of an outbox is read by one connection")},
		{key: "memory.management.*", decide: ignore("applies to Debezium's memory")},
		{key: "driver.options", decide: decideUnread},
		{key: "driver.*", decide: ignore("applies only to the Java driver")},
	}
}
