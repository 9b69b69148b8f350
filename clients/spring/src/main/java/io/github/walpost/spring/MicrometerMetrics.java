package io.github.walpost.spring;

import io.micrometer.core.instrument.Counter;
import io.micrometer.core.instrument.Gauge;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.core.instrument.Timer;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import java.util.function.ToDoubleFunction;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.kafka.core.ConsumerFactory;
import org.springframework.kafka.core.MicrometerConsumerListener;

/** One consumer's meters. In Prometheus they have the names and labels of the Go library's, so the same alerts apply. */
final class MicrometerMetrics implements Metrics {
    private static final String PREFIX = "walpost.consumer.";

    private final MeterRegistry registry;
    private final ConsumerSql sql;
    private final Transactions transactions;
    private final Map<String, Counter> events;
    private final Map<String, Counter> attempts;
    private final Counter lost;
    private final Timer process;
    private volatile @Nullable Watcher watcher;

    /** Returns the consumer's metrics, which do nothing if the application has no registry. */
    static Metrics create(BeanFactory beans, ConsumerSql sql, Transactions transactions) {
        MeterRegistry registry = beans.getBeanProvider(MeterRegistry.class).getIfUnique();
        return registry == null ? NONE : new MicrometerMetrics(registry, sql, transactions);
    }

    private MicrometerMetrics(MeterRegistry registry, ConsumerSql sql, Transactions transactions) {
        this.registry = registry;
        this.sql = sql;
        this.transactions = transactions;
        this.events = addCounters("messages", "Events processed, by outcome", "outcome",
                "applied", "ignored", "duplicate", "stale", "parked", "held", "too_old");
        this.attempts = addCounters("attempts", "Runs of a listener", "class", "applied", "failed");
        this.lost = Counter.builder(PREFIX + "lost.records").description("Records that expired unread, or that the database has no bookmark for")
                .tag("consumer", sql.name()).register(registry);
        Duration[] buckets = Stream.iterate(Duration.ofNanos(500_000), bound -> bound.multipliedBy(4)).limit(9).toArray(Duration[]::new);
        this.process = Timer.builder(PREFIX + "process").description("Time to process an event, including its attempts")
                .serviceLevelObjectives(buckets).tag("consumer", sql.name()).register(registry);
        for (String reason : List.of("gap", "failed", "crash", "held", "too_old", "unhandled")) {
            addGauge("parked", "Unresolved parked events, by reason", source -> source.events(reason), "reason", reason);
        }
        addGauge("stale.events", "Events of the last day that were never applied, because their aggregate had passed their version",
                source -> source.events("stale"));
        addGauge("gap.oldest.seconds", "Time since the oldest event that waits for an earlier version was parked", source -> source.oldestSeconds("gap"));
        addGauge("lag.records", "Records from the first unfinished offset to the end, over this instance's partitions", Watcher::lag);
        addGauge("blocked.seconds", "Longest time for which one event has been running or failing, or the instance has been unable to read or commit",
                Watcher::blockedSeconds);
        addGauge("missing.topics", "Topics of this instance that do not exist in Kafka", Watcher::missingTopics);
    }

    private Map<String, Counter> addCounters(String name, String description, String tag, String... values) {
        return Stream.of(values).collect(Collectors.toMap(Function.identity(),
                value -> Counter.builder(PREFIX + name).description(description).tags("consumer", sql.name(), tag, value).register(registry)));
    }

    /** Adds a gauge that is NaN while the consumer is not started. */
    private void addGauge(String name, String description, ToDoubleFunction<Watcher> value, String... tags) {
        Gauge.builder(PREFIX + name, () -> {
            Watcher source = watcher;
            return source == null ? Double.NaN : value.applyAsDouble(source);
        }).description(description).tag("consumer", sql.name()).tags(tags).register(registry);
    }

    @Override
    public void countEvent(String outcome, Duration took) {
        events.get(outcome).increment();
        process.record(took);
    }

    @Override
    public void countAttempts(String result, int number) {
        attempts.get(result).increment(number);
    }

    @Override
    public void countLost(long records) {
        lost.increment(records);
    }

    @Override
    public void instrument(ConsumerFactory<byte[], byte[]> factory) {
        factory.addListener(new MicrometerConsumerListener<>(registry));
    }

    @Override
    public void watch(Runner runner, KafkaAdmin admin) {
        watcher = Watcher.start(runner, sql, transactions, admin);
    }

    @Override
    public void unwatch() {
        if (watcher != null) {
            watcher.stop();
            watcher = null;
        }
    }
}
