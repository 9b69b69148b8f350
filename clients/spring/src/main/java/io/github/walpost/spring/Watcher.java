package io.github.walpost.spring;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.stream.Collectors;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.UnknownTopicOrPartitionException;
import org.jspecify.annotations.Nullable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.scheduling.concurrent.CustomizableThreadFactory;

/** Reads the values of one consumer's gauges. It has its own threads, so they keep moving while a listener hangs. */
final class Watcher {
    private static final Logger LOG = LoggerFactory.getLogger(Watcher.class);
    private static final Duration TABLES_INTERVAL = Duration.ofSeconds(30);
    private static final Duration KAFKA_INTERVAL = Duration.ofSeconds(5);

    /** The events that are parked for one reason, or stale. */
    private record Tally(long events, double oldestSeconds) {}

    private final Runner runner;
    private final ConsumerSql sql;
    private final KafkaAdmin admin;
    private final ScheduledExecutorService timers;
    /** The tallies by reason, or null while the database is unreachable. */
    private volatile @Nullable Map<String, Tally> tallies;
    private volatile Map<TopicPartition, Long> ends = Map.of();
    private volatile int missingTopics;

    private Watcher(Runner runner, ConsumerSql sql, KafkaAdmin admin) {
        this.runner = runner;
        this.sql = sql;
        this.admin = admin;
        this.timers = Executors.newScheduledThreadPool(3, new CustomizableThreadFactory("walpost-" + sql.name() + "-metrics-"));
    }

    static Watcher start(Runner runner, ConsumerSql sql, Transactions transactions, KafkaAdmin admin) {
        Watcher watcher = new Watcher(runner, sql, admin);
        watcher.repeat(TABLES_INTERVAL, () -> transactions.queryInPlain(watcher::readTallies), tallies -> watcher.tallies = tallies);
        watcher.repeat(KAFKA_INTERVAL, watcher::readEnds, ends -> watcher.ends = ends == null ? watcher.ends : ends);
        watcher.repeat(KAFKA_INTERVAL, watcher::countMissingTopics, missing -> watcher.missingTopics = missing == null ? watcher.missingTopics : missing);
        return watcher;
    }

    void stop() {
        timers.shutdownNow();
    }

    /** Repeats a query, and stores its result, or null after a failure. The consumer itself reports outages. */
    private <T> void repeat(Duration interval, Callable<T> query, Consumer<@Nullable T> store) {
        timers.scheduleWithFixedDelay(() -> {
            try {
                store.accept(query.call());
            } catch (Exception e) {
                store.accept(null);
                if (!timers.isShutdown()) {
                    LOG.warn("Consumer {} could not update its metrics, and will try again: {}", sql.name(), Fault.describe(e));
                }
            }
        }, 0, interval.toMillis(), TimeUnit.MILLISECONDS);
    }

    private Map<String, Tally> readTallies() {
        String query = "select reason, events, oldest_seconds from " + sql.qualify("consumer_health") + " where consumer = ? union all "
                + "select 'stale', coalesce(sum(events), 0), 0 from " + sql.qualify("consumer_failures") + " where consumer = ? and reason = 'stale'";
        return sql.jdbc().query(query, (row, number) -> Map.entry(row.getString(1), new Tally(row.getLong(2), row.getDouble(3))), sql.name(), sql.name())
                .stream().collect(Collectors.toMap(Map.Entry::getKey, Map.Entry::getValue));
    }

    private Map<TopicPartition, Long> readEnds() {
        Map<TopicPartition, OffsetSpec> wanted = runner.unread().keySet().stream().collect(Collectors.toMap(id -> id, id -> OffsetSpec.latest()));
        return admin.ask(client -> client.listOffsets(wanted).all()).entrySet().stream()
                .collect(Collectors.toMap(Map.Entry::getKey, end -> end.getValue().offset()));
    }

    private int countMissingTopics() {
        int missing = 0;
        for (String topic : sql.settings().topics()) {
            try {
                admin.ask(client -> client.describeTopics(List.of(topic)).allTopicNames());
            } catch (UnknownTopicOrPartitionException e) {
                missing++;
            }
        }
        return missing;
    }

    double events(String reason) {
        Map<String, Tally> known = tallies;
        return known == null ? Double.NaN : known.getOrDefault(reason, new Tally(0, 0)).events();
    }

    double oldestSeconds(String reason) {
        Map<String, Tally> known = tallies;
        return known == null ? Double.NaN : known.getOrDefault(reason, new Tally(0, 0)).oldestSeconds();
    }

    double lag() {
        return runner.unread().entrySet().stream().mapToLong(unread -> Math.max(0, ends.getOrDefault(unread.getKey(), 0L) - unread.getValue())).sum();
    }

    double blockedSeconds() {
        return runner.blockedFor().toMillis() / 1000.0;
    }

    double missingTopics() {
        return missingTopics;
    }
}
