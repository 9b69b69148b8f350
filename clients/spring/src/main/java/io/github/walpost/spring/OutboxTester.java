package io.github.walpost.spring;

import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.springframework.beans.factory.ObjectProvider;
import tools.jackson.databind.json.JsonMapper;

/** Lets tests read the outbox and deliver events, with PostgreSQL but without Kafka or a relay. Add it with {@code @Import}. */
public class OutboxTester {
    private final ObjectProvider<Outbox> outbox;
    private final ObjectProvider<OutboxConsumers> consumers;
    private final JsonMapper json;

    OutboxTester(ObjectProvider<Outbox> outbox, ObjectProvider<OutboxConsumers> consumers, JsonMapper json) {
        this.outbox = outbox;
        this.consumers = consumers;
        this.json = json;
    }

    /** Returns the outbox's events in the order of their insertion. Each payload is a {@code byte[]}. */
    public List<OutboxEvent> emitted() {
        return outbox.getObject().table().selectAll();
    }

    /** Returns the decoded payloads of the outbox's events of one type. */
    public <T> List<T> emitted(String type, Class<T> payload) {
        return emitted().stream().filter(event -> event.type().equals(type)).map(event -> json.readValue((byte[]) event.payload(), payload)).toList();
    }

    /** Delivers an event to the only consumer, as {@link #deliver(String, OutboxEvent)} does. */
    public String deliver(OutboxEvent event) {
        return deliver("", event);
    }

    /**
     * Delivers an event to a consumer, within the test's transaction if it has one. The parked events that it releases are applied too.
     * A listener's failure is thrown, and not parked.
     *
     * @return the event's outcome: {@code apply}, {@code duplicate}, {@code stale}, {@code gap}, or {@code ignored} if no listener has its type
     */
    public String deliver(String consumer, OutboxEvent event) {
        Inbox inbox = consumers.getObject().inbox(consumer);
        byte[] key = event.aggregateId().getBytes(StandardCharsets.UTF_8);
        ConsumerRecord<byte[], byte[]> record = new ConsumerRecord<>(inbox.sql().settings().topics().get(0), 0, 0, key, event.encodePayload(json));
        Map<String, Object> headers = new HashMap<>(event.headers());
        headers.putAll(Map.of("id", event.id(), "aggregate_type", event.aggregateType(), "event_type", event.type(),
                "schema_version", event.schemaVersion(), "occurred_at", event.occurredAt()));
        headers.put("aggregate_version", event.version());
        headers.put("tenant_id", event.tenantId());
        headers.values().removeIf(Objects::isNull);
        headers.forEach((name, value) -> record.headers().add(name, value.toString().getBytes(StandardCharsets.UTF_8)));
        return inbox.deliver(record);
    }

    /** Deletes the outbox's events. The table refuses {@code TRUNCATE}. */
    public void clearOutbox() {
        outbox.getObject().table().deleteAll();
    }

    /** Deletes all that the consumers have recorded about their events. */
    public void resetConsumers() {
        consumers.getObject().inboxes().forEach(inbox -> inbox.transactions().inPlain(inbox.sql()::resetConsumer));
    }
}
