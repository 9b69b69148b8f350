package connectorconfig

import (
	"slices"
	"strings"
)

// decisive are the keys of a worker that reach the connector.
var decisive = []string{
	"bootstrap.servers", "key.converter", "value.converter", "header.converter", "config.providers", "topic.creation.enable",
	"key.converter.schemas.enable", "value.converter.schemas.enable", "header.converter.schemas.enable",
	"producer.bootstrap.servers", "producer.security.protocol", "producer.sasl.mechanism", "producer.sasl.jaas.config",
}

// decideWorker decides about a key of the worker's file.
func (r *reading) decideWorker(s *setting) verdict {
	if s.aside.decision != "" {
		return s.aside
	}
	if s.overridden != "" {
		return ignored("overridden by " + s.overridden + ", which takes precedence")
	}
	if v, ok := r.verdicts[s]; ok {
		return v
	}
	if kind, ok := strings.CutSuffix(s.key, ".converter"); ok && (kind == "key" || kind == "value" || kind == "header") {
		return ignored("overridden by the connector's setting")
	}
	if hasAnyPrefix(s.key, "key.converter.", "value.converter.", "header.converter.") {
		return ignored("overridden by the connector's converter")
	}
	if key, ok := strings.CutPrefix(s.key, producerWorker); ok {
		return r.decideWorkerProducer(s, key)
	}
	if s.unresolved != nil && s.key == "bootstrap.servers" {
		return later(s.unresolved)
	}
	switch s.key {
	case "bootstrap.servers":
		if r.producer("bootstrap.servers") != nil {
			return ignored("overridden by the producer's setting")
		}
		return decideBrokers(r, s)
	case "config.providers":
		return same("config providers that resolve references")
	case "topic.creation.enable":
		if r.creationOff() != "" {
			return same("topics are not created")
		}
		return moot("topics are created if topic.creation.* is set")
	case "exactly.once.source.support":
		if strings.EqualFold(strings.TrimSpace(s.value), "enabled") {
			return notOnce
		}
		return moot("events are not written in Kafka transactions")
	}
	if strings.HasPrefix(s.key, "config.providers.") {
		if strings.HasSuffix(s.key, ".class") {
			return same("a config provider that resolves references")
		}
		return ignored("walpost resolves references directly")
	}
	if !workerOnly(s.key) {
		if near, ok := r.closest(s.key, decisive); ok {
			s.secret = s.secret || isSecretName(near)
			return misspelt("Kafka Connect has no such key, so it has no effect", "did you mean "+quoted(near)+"?")
		}
	}
	return ignored("a worker setting that does not affect the connector")
}

func (r *reading) decideWorkerProducer(s *setting, key string) verdict {
	if r.connector.byKey[producerOverride+key] != nil {
		return ignored("overridden by the connector's setting")
	}
	rule := findRule(producerRules(false), key)
	if rule == nil {
		var names []string
		for _, rule := range producerRules(false) {
			names = append(names, rule.key)
		}
		const why = "Kafka's producer has no such setting, so it has no effect"
		if near, ok := r.closest(key, names); ok {
			s.secret = s.secret || isSecretName(near)
			return misspelt(why, "did you mean "+quoted(producerWorker+near)+"?")
		}
		return ignored(why)
	}
	if s.unresolved != nil {
		return later(s.unresolved)
	}
	return rule.decide(r, s)
}

func hasAnyPrefix(text string, prefixes ...string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(text, prefix) })
}

// workerOnly knows the keys of Kafka Connect's worker that have to do with
// itself.
func workerOnly(key string) bool {
	return hasAnyPrefix(key,
		"offset.", "config.storage.", "status.storage.", "rest.", "listeners", "admin.", "consumer.", "internal.", "plugin.",
		"group.", "metrics.", "metric.", "task.", "worker.", "heartbeat.interval.ms", "session.timeout.ms", "rebalance.", "scheduled.rebalance.",
		"connect.protocol", "connector.client.config.override.policy", "access.control.", "response.http.", "topic.tracking.",
		"inter.worker.", "distributed.", "client.", "connections.", "request.timeout.ms", "retry.backoff.", "reconnect.backoff.",
		"send.buffer.bytes", "receive.buffer.bytes", "metadata.", "socket.", "ssl.", "sasl.", "security.", "auto.include.jmx.reporter",
		"confluent.", "errors.", "header.converter.plugin.version", "key.converter.plugin.version", "value.converter.plugin.version",
		"exactly.once.", "enable.", "discover", "poll.interval.ms",
	)
}
