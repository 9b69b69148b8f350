package io.github.walpost.spring;

import java.time.Duration;
import java.time.Instant;
import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.TopicPartition;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.kafka.listener.BatchConsumerAwareMessageListener;
import org.springframework.kafka.listener.ConsumerAwareRebalanceListener;

/**
 * The listener of one Kafka client. It reads a partition only while it has a position for it. A failure
 * drops the position, and the partition is then opened again, so the database decides where it continues.
 */
final class Reader implements BatchConsumerAwareMessageListener<byte[], byte[]>, ConsumerAwareRebalanceListener {
    private static final Logger LOG = LoggerFactory.getLogger(Reader.class);
    private static final Duration KAFKA_TIMEOUT = Duration.ofSeconds(10);
    /** How long one partition may delay the other partitions, the commit and the next poll. */
    private static final Duration TURN = Duration.ofSeconds(5);
    private static final Duration CHECK_INTERVAL = Duration.ofSeconds(5);
    private static final Duration BLOCKED_AFTER = Duration.ofMinutes(1);

    private final Runner runner;
    private final Inbox inbox;
    private final ConsumerSql sql;
    private final Map<TopicPartition, OffsetAndMetadata> positions = new ConcurrentHashMap<>();
    private final Map<TopicPartition, OffsetAndMetadata> uncommitted = new HashMap<>();
    private final Map<TopicPartition, Instant> failingSince = new ConcurrentHashMap<>();
    private Instant checkedAt = Instant.now();
    private volatile Instant progressAt = Instant.now();
    private volatile String lastError = "";

    Reader(Runner runner, Inbox inbox) {
        this.runner = runner;
        this.inbox = inbox;
        this.sql = inbox.sql();
    }

    @Override
    public void onPartitionsAssigned(Consumer<?, ?> kafka, Collection<TopicPartition> partitions) {
        attempt("open its partitions", () -> open(kafka));
    }

    @Override
    public void onPartitionsRevokedAfterCommit(Consumer<?, ?> kafka, Collection<TopicPartition> partitions) {
        onPartitionsLost(kafka, partitions);
    }

    @Override
    public void onPartitionsLost(Consumer<?, ?> kafka, Collection<TopicPartition> partitions) {
        positions.keySet().removeAll(partitions);
        uncommitted.keySet().removeAll(partitions);
        failingSince.keySet().removeAll(partitions);
    }

    /** Processes the records of one poll. An idle container passes none. */
    @Override
    public void onMessage(List<ConsumerRecord<byte[], byte[]>> records, Consumer<?, ?> kafka) {
        records.stream().collect(Collectors.groupingBy(record -> new TopicPartition(record.topic(), record.partition()))).forEach((partition, batch) -> {
            if (positions.containsKey(partition) && !attempt("process " + partition, () -> read(partition, batch, kafka))) {
                positions.remove(partition);
                failingSince.putIfAbsent(partition, Instant.now());
            }
        });
        attempt("commit its offsets", () -> commit(kafka));
        if (!attempt("check its partitions", () -> check(kafka))) {
            positions.clear();
        } else if (attempt("open its partitions", () -> open(kafka))) {
            progressAt = Instant.now();
        }
    }

    private void read(TopicPartition partition, List<ConsumerRecord<byte[], byte[]>> batch, Consumer<?, ?> kafka) {
        Instant deadline = Instant.now().plus(TURN);
        for (ConsumerRecord<byte[], byte[]> record : batch) {
            if (runner.isStopping() || Instant.now().isAfter(deadline)) {
                kafka.seek(partition, record.offset());
                return;
            }
            OffsetAndMetadata position = positions.get(partition);
            inbox.receive(position.offset(), record);
            move(partition, record.offset() + 1, position.metadata());
            failingSince.remove(partition);
            progressAt = Instant.now();
        }
    }

    /** Opens the assigned partitions that have no position. */
    private void open(Consumer<?, ?> kafka) {
        Set<TopicPartition> closed = new HashSet<>(kafka.assignment());
        closed.removeAll(positions.keySet());
        if (closed.isEmpty() || runner.isStopping()) {
            return;
        }
        sql.requireVersion();
        Map<TopicPartition, OffsetAndMetadata> committed = kafka.committed(closed, KAFKA_TIMEOUT);
        kafka.beginningOffsets(closed, KAFKA_TIMEOUT).forEach((partition, earliest) -> {
            ConsumerSql.Opening opening = inbox.transaction().execute(status -> sql.openPartition(partition, committed.get(partition), earliest));
            if (opening.warning() != null) {
                LOG.warn("{}", opening.warning());
            }
            kafka.seek(partition, opening.offset());
            move(partition, opening.offset(), opening.mark());
        });
    }

    private void move(TopicPartition partition, long offset, String mark) {
        OffsetAndMetadata position = new OffsetAndMetadata(offset, mark);
        positions.put(partition, position);
        uncommitted.put(partition, position);
    }

    private void commit(Consumer<?, ?> kafka) {
        if (!uncommitted.isEmpty()) {
            kafka.commitSync(uncommitted, KAFKA_TIMEOUT);
            uncommitted.clear();
        }
    }

    /** Fails if Kafka is unreachable, or if the database has lost effects. A pool can hide a failover, and a quiet partition would not notice it. */
    private void check(Consumer<?, ?> kafka) {
        if (runner.isStopping() || Instant.now().isBefore(checkedAt.plus(CHECK_INTERVAL))) {
            return;
        }
        if (positions.isEmpty()) {
            sql.settings().topics().forEach(topic -> kafka.partitionsFor(topic, KAFKA_TIMEOUT));
        } else {
            kafka.committed(positions.keySet(), KAFKA_TIMEOUT);
            inbox.transaction().executeWithoutResult(status -> positions.forEach((partition, at) -> sql.checkBookmark(partition, at.offset())));
        }
        checkedAt = Instant.now();
    }

    /** Runs a step, and reports whether it succeeded. No exception may reach the container, which would skip the records. */
    private boolean attempt(String what, Runnable step) {
        try {
            step.run();
            return true;
        } catch (Fault fault) {
            runner.stopAt(fault);
        } catch (RuntimeException e) {
            backOff(what, e);
        }
        return false;
    }

    /** Logs a failure, and waits before the next attempt. */
    void backOff(String what, Exception e) {
        lastError = NestedExceptionUtils.getMostSpecificCause(e).toString();
        LOG.warn("Consumer {} could not {}, and will try again: {}", sql.name(), what, lastError);
        runner.pause();
    }

    int partitions() {
        return positions.size();
    }

    /** Describes what has been blocked for a minute, if anything. */
    Optional<String> problem() {
        Instant limit = Instant.now().minus(BLOCKED_AFTER);
        Optional<String> blocked = progressAt.isBefore(limit) ? Optional.of("no progress since " + progressAt)
                : failingSince.entrySet().stream().filter(entry -> entry.getValue().isBefore(limit))
                        .map(entry -> entry.getKey() + " is blocked since " + entry.getValue()).findFirst();
        return blocked.map(text -> lastError.isEmpty() ? text : text + "; the last error was " + lastError);
    }
}
