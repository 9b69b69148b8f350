package connectorconfig

import "strings"

// connectRules are those of Kafka Connect itself. Transforms and converters are
// decided about beforehand.
func connectRules() []rule {
	const offsets = "the position is kept in the slot, not in Kafka Connect"
	const restart = "walpost goes on trying after passing failures, until it is stopped"
	return []rule{
		{key: "tasks.max", decide: ignore("this connector has one task, whatever it says")},
		{key: "tasks.max.enforce", decide: ignore("this connector has one task")},
		{key: "transforms", show: true, decide: decideNoTransforms},
		{key: "predicates", decide: ignore("no transform uses a predicate")},
		{key: "initial_state", decide: ignore("it is for the REST interface")},
		{key: "key.converter", show: true, decide: missingConverter("key")},
		{key: "value.converter", show: true, decide: missingConverter("value")},
		{key: "header.converter", show: true, decide: missingConverter("header")},
		{key: "connector.plugin.version", decide: ignore("no plugin is loaded")},
		{key: "key.converter.plugin.version", decide: ignore("no plugin is loaded")},
		{key: "value.converter.plugin.version", decide: ignore("no plugin is loaded")},
		{key: "header.converter.plugin.version", decide: ignore("no plugin is loaded")},
		{key: "config.action.reload", decide: ignore("walpost reads its configuration when it starts")},
		{key: "config.providers", decide: ignore("Kafka Connect reads it from the worker's file alone")},
		{key: "config.providers.*", decide: ignore("Kafka Connect reads it from the worker's file alone")},
		{key: "errors.tolerance", decide: decideTolerance},
		{key: "errors.max.retries", decide: decideMaxRetries},
		{key: "errors.retry.timeout", decide: ignore(restart)},
		{key: "errors.retry.delay.max.ms", decide: ignore(restart)},
		{key: "errors.retry.delay.initial.ms", decide: ignore(restart)},
		{key: "errors.log.*", decide: ignore("walpost logs what it cannot publish, without its content")},
		{key: "errors.deadletterqueue.*", decide: ignore("Kafka Connect has no dead letter queue for sources")},
		{key: "retriable.restart.connector.wait.ms", decide: ignore(restart)},
		{key: "custom.retriable.exception", decide: ignore(restart)},
		{key: "offset.flush.*", decide: ignore(offsets)},
		{key: "offset.storage", decide: ignore(offsets)},
		{key: "offset.storage.*", decide: ignore(offsets)},
		{key: "offset.commit.policy", decide: ignore(offsets)},
		{key: "offsets.storage.topic", decide: ignore(offsets)},
		{key: "config.storage.topic", decide: ignore("it is the worker's topic; walpost only refuses records for it")},
		{key: "status.storage.topic", decide: ignore("it is the worker's topic; walpost only refuses records for it")},
		{key: "exactly.once.support", decide: func(_ *reading, s *setting) verdict {
			switch strings.ToLower(strings.TrimSpace(s.value)) {
			case "requested":
				return ignored("it holds where the worker can; walpost removes the duplicates of a crash in its own way")
			case "required":
				return notOnce
			default:
				return malformed(s, "write requested or required")
			}
		}},
		{key: "transaction.boundary", decide: ignore("walpost does not write events in Kafka transactions")},
		{key: "transaction.boundary.interval.ms", decide: ignore("walpost does not write events in Kafka transactions")},
		{key: "topic.creation.groups", decide: func(_ *reading, s *setting) verdict {
			if v := strings.TrimSpace(s.value); v == "" || v == "default" {
				return moot("all topics are created in one way")
			}
			return differs(Ignored, "all topics are created as topic.creation.default.* says", "Kafka Connect creates those of a group in its own way",
				"create the topics of the groups by hand")
		}},
		{key: "topic.creation.*", decide: ignore("it belongs to topic.creation.groups")},
	}
}

var notOnce = differs(Ignored, "events are not written in Kafka transactions; walpost removes the duplicates of a crash in its own way",
	"Kafka Connect writes events and offsets in one transaction", "let consumers drop a repeat by the header id")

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
		return differs(decision, "an event that cannot be published is set aside, and later ones of its aggregate wait",
			"Debezium drops it and goes on", `"walpost quarantine list" names it, and what mends it`)
	default:
		return malformed(s, "write none or all")
	}
}

func decideMaxRetries(_ *reading, s *setting) verdict {
	n, hint := parseInt(s, -1)
	switch {
	case hint != "":
		return malformed(s, hint)
	case n == -1:
		return moot("walpost goes on trying after passing failures, until it is stopped")
	default:
		return differs(Ignored, "walpost goes on trying after passing failures, until it is stopped",
			"Debezium stops after so many", "watch readiness and the age of the oldest event instead")
	}
}

// otherRules are about the connector's inside: threads, queues and metrics.
func otherRules() []rule {
	const inside = "it bounds Debezium's own queue; walpost is bounded by relay.in_flight_bytes"
	const metrics = "walpost has metrics of its own"
	return []rule{
		{key: "poll.interval.ms", decide: ignore("walpost passes events on at once")},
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
		{key: "executor.shutdown.timeout.ms", decide: ignore("a stop waits for relay.drain_timeout")},
		{key: "openlineage.*", decide: ignore("lineage is not reported, and no record shows it")},
		{key: "guardrail.*", decide: ignore("walpost starts only on tables that are outboxes")},
		{key: "internal.*", decide: ignore("it is for Debezium's own tests")},
		{key: "notification.enabled.channels", decide: func(_ *reading, s *setting) verdict {
			for _, channel := range splitList(strings.ToLower(s.value)) {
				if channel == "sink" {
					return differs(Ignored, "there are no notifications; walpost says what it does in its log and metrics",
						"Debezium publishes them in a topic of their own", "watch readiness instead")
				}
			}
			return ignored("walpost says what it does in its log and metrics")
		}},
		{key: "notification.sink.topic.name", decide: ignore("it belongs to the channel sink")},
		{key: "notification.http.*", decide: ignore("it belongs to the channel http")},
		{key: "signal.emit.failure.*", decide: ignore("walpost takes no signals")},
		{key: "custom.sanitize.pattern", decide: ignore("it masks keys in Debezium's log")},
		{key: "database.include.list", decide: ignore("a connector for PostgreSQL has one database, that of database.dbname")},
		{key: "database.exclude.list", decide: ignore("a connector for PostgreSQL has one database, that of database.dbname")},
		{key: "table.ignore.builtin", decide: ignore("a table of PostgreSQL's own is no outbox")},
		{key: "legacy.snapshot.max.threads", decide: ignore("a snapshot of an outbox is read by one connection")},
		{key: "memory.management.*", decide: ignore("it concerns Debezium's memory")},
		{key: "driver.*", decide: ignore("it is for the Java driver")},
	}
}
