package connectorconfig

import (
	"strconv"
	"strings"
)

// serverRules are those of Debezium Server.
func serverRules() []rule {
	return []rule{
		{key: "debezium.sink.type", show: true, decide: func(_ *reading, s *setting) verdict {
			switch strings.TrimSpace(s.value) {
			case "kafka":
				return same("publishes to Kafka as Debezium Server does: no explicit partition or timestamp, and headers in debezium.format.header")
			case "":
				return refused("not set, so Debezium Server does not start", "add debezium.sink.type=kafka")
			default:
				return refused("walpost publishes only to Kafka", "keep using Debezium Server for this sink, or write to Kafka with debezium.sink.type=kafka")
			}
		}},
		{key: "debezium.sink.kafka.wait.message.delivery.timeout.ms", decide: ignore("walpost retries until Kafka acknowledges the event")},
		{key: "debezium.sink.kafka.*", decide: func(*reading, *setting) verdict {
			return misspelt("the Kafka sink has no such option, so it has no effect", "producer options need the prefix "+serverProducer)
		}},
		{key: "debezium.sink.*", decide: ignore("applies to another sink")},
		{key: "debezium.termination.wait", decide: ignore("walpost's shutdown timeout is relay.drain_timeout")},
		{key: "debezium.api.*", decide: ignore("walpost does not support signals")},
		{key: "debezium.engine.factory", decide: ignore("applies to Debezium's own engine")},
		{key: "debezium.engine.*", decide: decideUnread},
		{key: "quarkus.http.port", own: true, decide: func(r *reading, s *setting) verdict {
			n, hint := parseInt(s, 0)
			if hint != "" || n > 65535 {
				return ignored("walpost's probes listen on admin.listen")
			}
			r.over("admin.listen", ":"+strconv.Itoa(n), s)
			return noted("port of walpost's probes and metrics", "the HTTP paths differ from Debezium Server's")
		}},
		{key: "quarkus.log.level", own: true, decide: func(r *reading, s *setting) verdict {
			level, ok := map[string]string{
				"ALL": "debug", "TRACE": "debug", "FINEST": "debug", "FINER": "debug", "FINE": "debug", "DEBUG": "debug", "CONFIG": "info",
				"INFO": "info", "WARN": "warn", "WARNING": "warn", "ERROR": "error", "SEVERE": "error", "FATAL": "error", "OFF": "error",
			}[strings.ToUpper(strings.TrimSpace(s.value))]
			if !ok {
				return ignored("walpost does not support this log level")
			}
			r.over("log.level", level, s)
			return same("minimum log level")
		}},
		{key: "quarkus.log.console.json", own: true, decide: decideLogJSON},
		{key: "quarkus.log.console.json.enabled", own: true, decide: decideLogJSON},
		{key: quarkusSource + "*", decide: func(_ *reading, s *setting) verdict {
			return refused("Debezium Server reads it as a connector's key from 3.7 on, and walpost does not",
				"rename it to "+serverName(strings.TrimPrefix(s.key, quarkusSource)))
		}},
		{key: "quarkus.*", decide: ignoreOnly("quarkus.", "applies to the runtime of Debezium Server",
			"analytics", "application", "banner", "console", "container.image", "datasource.devservices", "devservices", "http",
			"kafka.devservices", "kafka.health", "log", "management", "micrometer", "native", "otel.exporter", "otel.resource",
			"otel.service", "package", "shutdown", "smallrye.health", "smallrye.openapi", "ssl", "swagger.ui", "thread.pool",
			"tls", "vertx")},
		{key: "smallrye.config.*", decide: decideUnread},
		{key: "mp.config.*", decide: decideUnread},
		{key: "%*", decide: func(_ *reading, s *setting) verdict {
			profile, _, _ := strings.Cut(s.key[1:], ".")
			return ignored("the profile " + profile + " is not active; set QUARKUS_PROFILE to select a profile other than prod")
		}},
	}
}

func decideLogJSON(r *reading, s *setting) verdict {
	v, hint := parseBool(s)
	if hint != "" {
		return ignored("walpost chooses its log format automatically")
	}
	form := "console"
	if v {
		form = "json"
	}
	r.over("log.format", form, s)
	return same("log format")
}
