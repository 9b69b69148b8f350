package io.github.walpost.spring;

import java.time.Instant;
import java.util.Map;
import java.util.UUID;
import org.jspecify.annotations.Nullable;
import org.springframework.util.Assert;
import tools.jackson.databind.json.JsonMapper;

/**
 * An event to write. Create it with {@link #of}.
 *
 * @param aggregateType decides the topic
 * @param aggregateId the record's key; an aggregate's events keep their order
 * @param payload an object to encode as JSON, or a {@code byte[]} that is already encoded
 * @param version the event's number within its aggregate, from 1 without holes
 * @param schemaVersion the version of the payload's format
 */
public record OutboxEvent(UUID id, String aggregateType, String aggregateId, String type, Object payload,
        @Nullable Long version, int schemaVersion, Instant occurredAt, @Nullable String tenantId, Map<String, String> headers) {

    public OutboxEvent {
        Assert.notNull(payload, "The payload is null");
        Assert.isTrue(version == null || version > 0, "An event's version starts at 1. JPA's @Version is not an event version");
        Assert.isTrue(!(payload instanceof String text && text.matches("(?s)\\s*[{\\[].*")),
                "The payload is JSON in a String, which would be encoded twice. Pass the object, or the text's bytes");
        headers = Map.copyOf(headers);
    }

    /** Returns an event with a new id, the current time, schema version 1, and no version. */
    public static OutboxEvent of(String aggregateType, Object aggregateId, String type, Object payload) {
        Assert.notNull(aggregateId, "The aggregate's id is null. Save a new entity before you emit its event");
        return new OutboxEvent(EventIds.generate(), aggregateType, aggregateId.toString(), type, payload, null, 1, Instant.now(), null, Map.of());
    }

    /** Returns a copy with another id, such as one from {@link OutboxMessage#deriveId}. */
    public OutboxEvent withId(UUID id) {
        return new OutboxEvent(id, aggregateType, aggregateId, type, payload, version, schemaVersion, occurredAt, tenantId, headers);
    }

    /** Returns a copy with a version, which must come from the aggregate's locked row. */
    public OutboxEvent withVersion(long version) {
        return new OutboxEvent(id, aggregateType, aggregateId, type, payload, version, schemaVersion, occurredAt, tenantId, headers);
    }

    public OutboxEvent withSchemaVersion(int schemaVersion) {
        return new OutboxEvent(id, aggregateType, aggregateId, type, payload, version, schemaVersion, occurredAt, tenantId, headers);
    }

    public OutboxEvent withOccurredAt(Instant occurredAt) {
        return new OutboxEvent(id, aggregateType, aggregateId, type, payload, version, schemaVersion, occurredAt, tenantId, headers);
    }

    public OutboxEvent withTenantId(String tenantId) {
        return new OutboxEvent(id, aggregateType, aggregateId, type, payload, version, schemaVersion, occurredAt, tenantId, headers);
    }

    /** Returns a copy with further headers for the Kafka record. */
    public OutboxEvent withHeaders(Map<String, String> headers) {
        return new OutboxEvent(id, aggregateType, aggregateId, type, payload, version, schemaVersion, occurredAt, tenantId, headers);
    }

    byte[] encodePayload(JsonMapper json) {
        return payload instanceof byte[] bytes ? bytes : json.writeValueAsBytes(payload);
    }
}
