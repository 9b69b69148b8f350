package io.github.walpost.spring;

import java.time.Instant;
import java.util.UUID;
import org.apache.kafka.common.header.Headers;
import org.jspecify.annotations.Nullable;

/**
 * An event as an {@link OutboxListener} receives it.
 *
 * @param type the event type, which is empty if the record names none
 * @param payload the record's value
 * @param headers all of the record's headers, including {@code traceparent}
 */
public record OutboxMessage(UUID id, String aggregateType, String aggregateId, String type, byte @Nullable [] payload,
        @Nullable Long version, int schemaVersion, @Nullable Instant occurredAt, @Nullable String tenantId, String topic, Headers headers) {

    /** Stands for a missing time in a derived id, as in Go. */
    private static final Instant NO_TIME = Instant.parse("0001-01-01T00:00:00Z");

    /**
     * Returns the id for an event that a listener writes, which stays the same if the listener runs again after a restore.
     *
     * @param prefix differs for each consumer and each event that it writes, such as {@code billing/InvoiceCreated}
     */
    public UUID deriveId(String prefix) {
        return EventIds.derive(occurredAt == null ? NO_TIME : occurredAt, prefix + "/" + id);
    }
}
