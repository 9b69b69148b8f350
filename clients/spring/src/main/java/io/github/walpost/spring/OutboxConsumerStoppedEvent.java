package io.github.walpost.spring;

/**
 * The application event that a fault has stopped a consumer. The application keeps running unless a listener shuts it down.
 *
 * @param consumer the consumer's Kafka group
 * @param reason what happened, and what to do
 */
public record OutboxConsumerStoppedEvent(String consumer, String reason) {}
