package io.github.walpost.spring;

import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import org.jspecify.annotations.Nullable;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.DefaultValue;
import org.springframework.util.Assert;
import org.springframework.util.StringUtils;

/**
 * The starter's settings.
 *
 * @param outbox Settings of the Outbox bean.
 * @param consumers Consumers by their name, which is also their Kafka group.
 * @param autoStartup Whether the consumers start with the application.
 */
@ConfigurationProperties(prefix = "walpost", ignoreUnknownFields = false)
public record WalpostProperties(@DefaultValue Writer outbox, @DefaultValue Map<String, Consumer> consumers, @DefaultValue("true") boolean autoStartup) {
    /**
     * Drops the consumers that are another one's name in the environment. Spring binds the variable WALPOST_CONSUMERS_ORDERBILLING_BATCH
     * to order-billing, but also adds a copy of that consumer as orderbilling.
     */
    public WalpostProperties {
        Map<String, Consumer> distinct = new LinkedHashMap<>(consumers);
        consumers.forEach((key, settings) -> {
            String uniform = key.toLowerCase(Locale.ROOT).replaceAll("[-_]", "");
            if (!uniform.equals(key)) {
                distinct.remove(uniform, settings);
            }
        });
        consumers = distinct;
    }

    /**
     * The settings of the Outbox bean.
     *
     * @param table Name of the outbox table, optionally after its schema and a dot.
     * @param dataSource Bean name of the outbox's data source. Defaults to that of the transaction manager.
     * @param transactionManager Bean name of the transaction manager. Defaults to that of the data source, or else the primary one.
     */
    public record Writer(@DefaultValue("outbox_events") String table, @Nullable String dataSource, @Nullable String transactionManager) {}

    /**
     * The settings of one consumer.
     *
     * @param topics Topics to read.
     * @param group Kafka group, and name in the consumer's tables. Defaults to the consumer's key.
     * @param concurrency Number of threads that read partitions.
     * @param batch Largest number of records that share a transaction.
     * @param schema Schema of the consumer's tables and functions. If unset, they must be on the search path.
     * @param fromBeginning Whether an aggregate's events wait for its version 1. If unset they wait, but a group that begins after a topic's start stops and asks.
     * @param anyId Whether to accept event ids that are not UUIDs.
     * @param sweepKeep How long to keep the ids of applied events. If unset, they are kept forever.
     * @param sweepInterval Time between two sweeps. 0 turns the sweep off.
     * @param outageExceptions Further exceptions after which a record is tried again instead of being parked.
     * @param dataSource Bean name of the consumer's data source. Defaults to that of the transaction manager.
     * @param transactionManager Bean name of the transaction manager. Defaults to that of the data source, or else the primary one.
     * @param kafka Kafka client properties that override those of spring.kafka.
     */
    public record Consumer(@DefaultValue List<String> topics, @Nullable String group, @DefaultValue("1") int concurrency,
            @DefaultValue("1") int batch, @Nullable String schema,
            @Nullable Boolean fromBeginning, boolean anyId, @Nullable Duration sweepKeep, @DefaultValue("1h") Duration sweepInterval,
            @DefaultValue List<Class<? extends Throwable>> outageExceptions,
            @Nullable String dataSource, @Nullable String transactionManager, @DefaultValue Map<String, String> kafka) {

        public Consumer {
            Assert.notEmpty(topics, "topics must name at least one topic");
            Assert.isTrue(concurrency > 0, "concurrency must be at least 1");
            Assert.isTrue(batch > 0, "batch must be at least 1");
            schema = StringUtils.hasLength(schema) ? schema : null;
            Assert.isTrue(sweepKeep == null || sweepKeep.compareTo(Duration.ofHours(1)) > 0, "sweep-keep must exceed one hour, as 30d does");
            Assert.isTrue(!sweepInterval.isNegative(), "sweep-interval must not be negative");
        }
    }
}
