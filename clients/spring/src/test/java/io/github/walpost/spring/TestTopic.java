package io.github.walpost.spring;

import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.UUID;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.StringSerializer;
import tools.jackson.databind.json.JsonMapper;

/** A new topic, whose name is also that of its consumer's group. */
record TestTopic(String name) {
    private static final Map<String, Object> BROKERS = Map.of("bootstrap.servers", TestService.variable("KAFKA_BROKERS"));

    static TestTopic create(int partitions) throws Exception {
        String name = "topic-" + UUID.randomUUID();
        try (Admin admin = Admin.create(BROKERS)) {
            admin.createTopics(List.of(new NewTopic(name, partitions, (short) 1))).all().get();
        }
        return new TestTopic(name);
    }

    /** Returns the properties of the consumer billing, with further settings below its key. */
    String[] consumer(String... settings) {
        return Stream.concat(Stream.of("topics=" + name, "group=" + name), Stream.of(settings))
                .map(setting -> "walpost.consumers.billing." + setting).toArray(String[]::new);
    }

    void send(OutboxEvent... events) throws Exception {
        send(0, List.of(events));
    }

    /** Sends events as the relay would. */
    void send(int partition, List<OutboxEvent> events) throws Exception {
        sendAll(events.stream().map(event -> toRecord(partition, event)).toList());
    }

    /** Sends an event as a connector with transactions would, so that a marker follows it. */
    void sendInTransaction(OutboxEvent event) {
        Map<String, Object> config = new HashMap<>(BROKERS);
        config.put("transactional.id", name);
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new ByteArraySerializer())) {
            producer.initTransactions();
            producer.beginTransaction();
            producer.send(toRecord(0, event));
            producer.commitTransaction();
        }
    }

    static void sendAll(List<ProducerRecord<String, byte[]>> records) throws Exception {
        try (var producer = new KafkaProducer<>(BROKERS, new StringSerializer(), new ByteArraySerializer())) {
            for (var sent : records.stream().map(producer::send).toList()) {
                sent.get();
            }
        }
    }

    private ProducerRecord<String, byte[]> toRecord(int partition, OutboxEvent event) {
        ProducerRecord<String, byte[]> record = new ProducerRecord<>(name, partition, event.aggregateId(), event.encodePayload(JsonMapper.shared()));
        Map<String, Object> headers = new HashMap<>(event.headers());
        headers.putAll(Map.of("id", event.id(), "aggregate_type", event.aggregateType(), "event_type", event.type()));
        headers.put("aggregate_version", event.version());
        headers.put("tenant_id", event.tenantId());
        headers.values().removeIf(Objects::isNull);
        headers.forEach((key, value) -> record.headers().add(key, value.toString().getBytes(StandardCharsets.UTF_8)));
        return record;
    }
}
