/**
 * Writes events to walpost's outbox, and applies each event from Kafka once.
 *
 * <p>Write with {@link io.github.walpost.spring.Outbox}, and consume with {@link io.github.walpost.spring.OutboxListener}.
 * The consumer's SQL functions decide about duplicates, order and retries. This package connects them to Spring's
 * transactions and to Spring Kafka.
 */
@NullMarked
package io.github.walpost.spring;

import org.jspecify.annotations.NullMarked;
