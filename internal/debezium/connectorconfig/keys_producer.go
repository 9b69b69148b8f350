package connectorconfig

import (
	"slices"
	"strconv"
	"strings"

	"github.com/walpost/walpost/internal/config"
)

const (
	producerOverride = "producer.override."
	producerWorker   = "producer."
	topicCreation    = "topic.creation.default."
)

// producerRules are the settings of Kafka's Java producer, after one of its
// prefixes.
func producerRules(server bool) []rule {
	const pace = "batches grow with the load, and walpost never delays an event to fill one"
	const retry = "walpost retries, in order, until Kafka acknowledges the event"
	const client = "it tunes the Java client"
	const metrics = "walpost exports its own metrics"
	rules := []rule{
		{key: "bootstrap.servers", own: true, decide: decideBrokers},
		{key: "client.id", own: true, decide: func(r *reading, s *setting) verdict {
			r.over("kafka.client_id", strings.TrimSpace(s.value), s)
			return same("client id shown by the brokers")
		}},
		{key: "compression.type", own: true, decide: func(r *reading, s *setting) verdict {
			return oneOf([]string{"none", "gzip", "snappy", "lz4", "zstd"}, "compression of record batches", func(r *reading, v string) {
				r.over("kafka.compression", v, s)
			})(r, s)
		}},
		{key: "compression.*", decide: ignore("walpost uses the codec's default compression level")},
		{key: "acks", own: true, decide: decideAcks},
		{key: "request.timeout.ms", own: true, decide: func(r *reading, s *setting) verdict {
			d, hint := parseMillis(s)
			if hint != "" || d == 0 {
				return malformed(s, "use a positive number of milliseconds")
			}
			r.over("kafka.request_timeout", d.String(), s)
			return same("timeout of one request")
		}},
		{key: "linger.ms", decide: ignore(pace)},
		{key: "batch.size", decide: ignore(pace + "; kafka.max_batch_bytes limits their size")},
		{key: "buffer.memory", decide: ignore("relay.in_flight_bytes bounds the memory")},
		{key: "max.request.size", decide: ignore("the topic's max.message.bytes limits the record size instead")},
		{key: "max.in.flight.requests.per.connection", own: true, decide: withValue(atLeast(1), decideMaxInFlight)},
		{key: "enable.idempotence", decide: ignore("walpost's batches always carry sequence numbers")},
		{key: "retries", decide: ignore(retry)},
		{key: "retry.backoff.*", decide: ignore(retry)},
		{key: "delivery.timeout.ms", decide: ignore(retry)},
		{key: "max.block.ms", decide: ignore(retry)},
		{key: "reconnect.backoff.*", decide: ignore(client)},
		{key: "connections.max.idle.ms", decide: ignore(client)},
		{key: "socket.connection.setup.*", decide: ignore(client)},
		{key: "send.buffer.bytes", decide: ignore(client)},
		{key: "receive.buffer.bytes", decide: ignore(client)},
		{key: "metadata.*", decide: ignore(client)},
		{key: "client.dns.lookup", decide: ignore(client)},
		{key: "client.rack", decide: ignore(client)},
		{key: "metric.reporters", decide: ignore(metrics)},
		{key: "metrics.*", decide: ignore(metrics)},
		{key: "auto.include.jmx.reporter", decide: ignore(metrics)},
		{key: "enable.metrics.push", decide: ignore(metrics)},
		{key: "interceptor.classes", decide: decideInterceptors},
		{key: "partitioner.class", decide: decidePartitioner},
		{key: "partitioner.ignore.keys", decide: refuseUnless([]string{"false"},
			"events with the same key would be reordered", "remove it")},
		{key: "partitioner.*", decide: ignore("applies only to records without a key, whose partition the producer chooses")},
		{key: "transactional.id", decide: ignore("walpost does not write events in Kafka transactions")},
		{key: "transaction.timeout.ms", decide: ignore("walpost does not write events in Kafka transactions")},
		{key: "key.serializer", show: server, own: true, decide: decideSerializer("key")},
		{key: "value.serializer", show: server, own: true, decide: decideSerializer("value")},
	}
	return append(rules, securityRules()...)
}

// decidePartitioner: two of Kafka's partitioners spread the events of a key over all partitions.
// Then the order of these events is not kept.
func decidePartitioner(_ *reading, s *setting) verdict {
	const does = "walpost chooses the same partition as Kafka's default partitioner"
	switch strings.TrimPrefix(strings.TrimSpace(s.value), "org.apache.kafka.clients.producer.") {
	case "", "internals.DefaultPartitioner":
		return moot("the default value has no effect")
	case "RoundRobinPartitioner", "UniformStickyPartitioner":
		return differs(Ignored, does+", which keeps events with the same key in order", "Debezium spreads them over all partitions", "")
	}
	return refused(does, "remove it if keys may move to other partitions; otherwise keep using Debezium")
}

// decideMaxInFlight passes the producer's limit on, if walpost supports one that high.
func decideMaxInFlight(r *reading, s *setting, n int) verdict {
	if n > config.MaxInFlight {
		return ignored("walpost has at most 5 requests in flight on a connection, which keeps their order")
	}
	r.over("kafka.max_in_flight", strconv.Itoa(n), s)
	return same("maximum number of unacknowledged requests per connection")
}

// decideInterceptors accepts interceptors that only collect metrics.
func decideInterceptors(_ *reading, s *setting) verdict {
	for _, class := range splitList(s.value) {
		if !hasAnyPrefix(class, "io.confluent.monitoring.", "io.opentelemetry.", "io.opentracing.") {
			return refused("walpost cannot run this Java class, which may change records", "remove it")
		}
	}
	return ignored("the interceptor only monitors records; walpost exports its own metrics")
}

// producer finds a setting of the producer: the connector's, else the worker's.
func (r *reading) producer(key string) *setting {
	if s := r.connector.byKey[producerOverride+key]; s != nil {
		return s
	}
	return r.worker.byKey[producerWorker+key]
}

func (r *reading) producerValue(key, otherwise string) string {
	if s := r.producer(key); s != nil {
		return strings.TrimSpace(s.value)
	}
	return otherwise
}

func decideBrokers(r *reading, s *setting) verdict {
	var brokers []string
	for _, b := range splitList(s.value) {
		if _, rest, ok := strings.Cut(b, "://"); ok {
			b = rest // Java lets a protocol stand in front, and ignores it
		}
		brokers = append(brokers, b)
	}
	if len(brokers) == 0 {
		return malformed(s, "use a comma-separated list of host:port")
	}
	r.spec.Kafka.Brokers = brokers
	r.over("kafka.brokers", strings.Join(brokers, ","), s)
	return same("bootstrap brokers")
}

func decideAcks(_ *reading, s *setting) verdict {
	switch v := strings.ToLower(strings.TrimSpace(s.value)); v {
	case "all", "-1":
		return moot("walpost always waits for all in-sync replicas")
	case "0", "1":
		return verdict{
			decision: Ignored, severity: SeverityNote, does: "walpost always waits for all in-sync replicas",
			difference: "acknowledged events are more durable, but latency may be higher",
		}
	default:
		return malformed(s, "use all, 1 or 0")
	}
}

// topicRules are about topics that Kafka Connect creates.
func topicRules() []rule {
	option := func(name, config string) decide {
		return func(r *reading, s *setting) verdict {
			n, hint := parseInt(s, -1)
			if hint != "" || n == 0 {
				return malformed(s, "use a number, or -1 for the broker's default")
			}
			if why := r.creationOff(); why != "" {
				return ignored(why)
			}
			r.over("topics.create", "true", s)
			r.over(config, strconv.Itoa(n), s)
			return same(name + " of newly created topics")
		}
	}
	return []rule{
		{key: "replication.factor", show: true, own: true, decide: func(r *reading, s *setting) verdict {
			if !s.set {
				return noted("a broker with auto.create.topics.enable=true creates a missing topic, as it does for Debezium", "otherwise the topic is blocked, whereas Debezium fails; set topics.create to have walpost create it")
			}
			return option("replication.factor", "topics.replication_factor")(r, s)
		}},
		{key: "partitions", own: true, decide: option("partitions", "topics.partitions")},
		{key: "include", decide: ignore("the default group includes every topic")},
		{key: "exclude", decide: ignore("the default group includes every topic")},
		{key: "*", own: true, decide: func(r *reading, s *setting) verdict {
			if why := r.creationOff(); why != "" {
				return ignored(why)
			}
			if r.spec.Kafka.TopicConfigs == nil {
				r.spec.Kafka.TopicConfigs = map[string]string{}
			}
			r.spec.Kafka.TopicConfigs[strings.TrimPrefix(s.key, topicCreation)] = strings.TrimSpace(s.value)
			var pairs []string
			for key, value := range r.spec.Kafka.TopicConfigs {
				pairs = append(pairs, key+"="+value)
			}
			slices.Sort(pairs)
			r.over("topics.configs", strings.Join(pairs, ","), s)
			return same("a setting for newly created topics")
		}},
	}
}

// creationOff says why Debezium would not create topics; empty: it would.
func (r *reading) creationOff() string {
	if r.server {
		return "Debezium Server does not create topics"
	}
	if v, _ := r.worker.get("topic.creation.enable"); strings.EqualFold(v, "false") {
		return "the worker's topic.creation.enable is false"
	}
	return ""
}
