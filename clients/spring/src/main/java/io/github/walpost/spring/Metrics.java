package io.github.walpost.spring;

import java.time.Duration;
import org.springframework.kafka.core.ConsumerFactory;

/** One consumer's metrics. The methods do nothing by default, because Micrometer is optional. */
interface Metrics {
    Metrics NONE = new Metrics() {};

    default void countEvent(String outcome, Duration took) {}

    /** Counts runs of listeners, whose result is applied or failed. */
    default void countAttempts(String result, int attempts) {}

    default void countLost(long records) {}

    /** Adds the metrics of the factory's Kafka clients. */
    default void instrument(ConsumerFactory<byte[], byte[]> factory) {}

    /** Keeps the gauges of a running consumer up to date, until {@link #unwatch}. */
    default void watch(Runner runner, KafkaAdmin admin) {}

    default void unwatch() {}
}
