package io.github.walpost.spring;

import java.time.Duration;
import java.time.Instant;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.TopicPartition;
import org.jspecify.annotations.Nullable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.slf4j.event.Level;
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
    private static final Duration BATCH_TIME = Duration.ofSeconds(1);
    /** So many consecutive records without a listener share a transaction, also without the setting batch. */
    private static final int LONGEST_IGNORED_RUN = 100;

    /** An assigned partition. */
    private static final class Partition {
        final TopicPartition id;
        final Blockage blockage;
        /** The next offset and the metadata for its commit, or null while the partition is closed. */
        volatile @Nullable OffsetAndMetadata position;
        /** The offset from which the lag counts, or -1. Unlike the position, it passes transaction markers. */
        volatile long unread = -1;
        /** The position at which the last attempt on a record began. */
        long attempted = -1;
        /** When to try again, if another transaction has locked the bookmark. */
        @Nullable Instant lockedUntil;

        Partition(TopicPartition id) {
            this.id = id;
            this.blockage = new Blockage(id.toString());
        }
    }

    private final Runner runner;
    private final Inbox inbox;
    private final ConsumerSql sql;
    private final Map<TopicPartition, Partition> partitions = new ConcurrentHashMap<>();
    private final Map<TopicPartition, OffsetAndMetadata> uncommitted = new HashMap<>();
    private final Blockage reading = new Blockage("reading");
    private final Blockage committing = new Blockage("committing offsets");
    private Instant checkedAt = Instant.now();
    private int batchSize = 1;
    private Level batchFailureLevel = Level.INFO;

    Reader(Runner runner, Inbox inbox) {
        this.runner = runner;
        this.inbox = inbox;
        this.sql = inbox.sql();
        reading.endUntil(CHECK_INTERVAL);
    }

    @Override
    public void onPartitionsAssigned(Consumer<?, ?> kafka, Collection<TopicPartition> assigned) {
        assigned.forEach(id -> partitions.computeIfAbsent(id, Partition::new));
        attempt(reading, "open its partitions", () -> open(kafka));
    }

    @Override
    public void onPartitionsRevokedAfterCommit(Consumer<?, ?> kafka, Collection<TopicPartition> revoked) {
        onPartitionsLost(kafka, revoked);
    }

    @Override
    public void onPartitionsLost(Consumer<?, ?> kafka, Collection<TopicPartition> lost) {
        partitions.keySet().removeAll(lost);
        uncommitted.keySet().removeAll(lost);
    }

    /** Processes the records of one poll. An idle container passes none. */
    @Override
    public void onMessage(List<ConsumerRecord<byte[], byte[]>> records, Consumer<?, ?> kafka) {
        records.stream().collect(Collectors.groupingBy(record -> new TopicPartition(record.topic(), record.partition()))).forEach((id, fetched) -> {
            Partition partition = partitions.get(id);
            if (partition != null && partition.position != null && !attempt(partition.blockage, "process " + id, () -> read(partition, fetched, kafka))) {
                partition.position = null;
            }
        });
        if (attempt(committing, "commit its offsets", () -> commit(kafka))) {
            committing.end();
        }
        if (!attempt(reading, "check its partitions", () -> check(kafka))) {
            partitions.values().forEach(partition -> partition.position = null);
        } else if (attempt(reading, "open its partitions", () -> open(kafka))) {
            reading.endUntil(CHECK_INTERVAL);
        }
    }

    /** Processes a partition's records for one turn, and leaves the rest to the next poll. */
    private void read(Partition partition, List<ConsumerRecord<byte[], byte[]>> records, Consumer<?, ?> kafka) {
        if (!advance(partition, records.get(0).offset())) {
            return;
        }
        Instant deadline = Instant.now().plus(TURN);
        int next = 0;
        while (next < records.size() && hasTime(deadline)) {
            long started = System.nanoTime();
            List<ConsumerRecord<byte[], byte[]>> rest = records.subList(next, records.size());
            int ignored = (int) rest.stream().limit(LONGEST_IGNORED_RUN).takeWhile(inbox.handlers()::seemsIgnored).count();
            List<ConsumerRecord<byte[], byte[]>> group = rest.subList(0, Math.min(rest.size(), Math.max(batchSize, ignored)));
            partition.blockage.begin();
            int done = group.size() > 1 && receiveTogether(partition, group) ? group.size() : receiveEach(partition, group, deadline);
            partition.blockage.end();
            next += done;
            long fitting = BATCH_TIME.toNanos() * done / Math.max(1, System.nanoTime() - started);
            batchSize = (int) Math.max(1, Math.min(fitting, sql.settings().batch()));
        }
        if (next < records.size()) {
            kafka.seek(partition.id, records.get(next).offset());
        }
    }

    /**
     * Follows the client to its next offset, and reports whether the partition is still open. The client passes transaction markers and
     * compacted records, but also expired ones. After those the partition is closed, because opening it reports the loss.
     */
    private boolean advance(Partition partition, long next) {
        if (next > partition.unread && runner.queryEarliestOffset(partition.id, KAFKA_TIMEOUT) > partition.unread) {
            partition.position = null;
            return false;
        }
        partition.unread = next;
        return true;
    }

    private boolean hasTime(Instant deadline) {
        return !runner.isStopping() && Instant.now().isBefore(deadline);
    }

    /** Applies records in one transaction, and reports whether that has succeeded. */
    private boolean receiveTogether(Partition partition, List<ConsumerRecord<byte[], byte[]>> records) {
        try {
            if (records.size() > batchSize) {
                inbox.receiveIgnored(partition.position.offset(), records);
            } else {
                inbox.receive(new Batch(inbox, partition.position.offset(), records, runner::isStopping));
            }
        } catch (RuntimeException | Error e) {
            LOG.atLevel(batchFailureLevel).log("Consumer {} applies a batch of {} one by one: {}", sql.name(), partition.id, Fault.describe(e));
            batchFailureLevel = Level.DEBUG;
            return false;
        }
        pass(partition, records.get(records.size() - 1));
        return true;
    }

    /** Applies records and the parked events that they release, each in its own transaction, and returns the number of records. */
    private int receiveEach(Partition partition, List<ConsumerRecord<byte[], byte[]>> records, Instant deadline) {
        int done = 0;
        while (done < records.size() && !runner.isStopping() && (done == 0 || hasTime(deadline))) {
            ConsumerRecord<byte[], byte[]> record = records.get(done++);
            partition.attempted = partition.position.offset();
            UUID due = inbox.receive(partition.attempted, record).due();
            pass(partition, record);
            while (due != null && hasTime(deadline)) { // the retry timer takes what is left
                due = inbox.retry(due).due();
            }
        }
        return done;
    }

    private void pass(Partition partition, ConsumerRecord<byte[], byte[]> record) {
        move(partition, record.offset() + 1, partition.position.metadata());
        partition.blockage.endUntil(Duration.ZERO);
        reading.endUntil(CHECK_INTERVAL);
    }

    private void move(Partition partition, long offset, String mark) {
        partition.position = new OffsetAndMetadata(offset, mark);
        partition.unread = offset;
        uncommitted.put(partition.id, partition.position);
    }

    /** Opens the assigned partitions that have no position. */
    private void open(Consumer<?, ?> kafka) {
        Set<TopicPartition> closed = partitions.values().stream()
                .filter(partition -> partition.position == null && (partition.lockedUntil == null || partition.lockedUntil.isBefore(Instant.now())))
                .map(partition -> partition.id).collect(Collectors.toSet());
        if (closed.isEmpty() || runner.isStopping()) {
            return;
        }
        inbox.transactions().inPlain(sql::requireTables);
        inbox.storeTypes(); // the database may have been down at the start, or restored since
        Map<TopicPartition, OffsetAndMetadata> committed = kafka.committed(closed, KAFKA_TIMEOUT);
        kafka.beginningOffsets(closed, KAFKA_TIMEOUT).forEach((id, earliest) ->
                inbox.transactions().queryInPlain(() -> sql.openPartition(id, committed.get(id), earliest)).ifPresentOrElse(
                        opening -> start(partitions.get(id), opening, kafka),
                        () -> postpone(partitions.get(id), committed.get(id) == null ? earliest : committed.get(id).offset(), kafka)));
        if (!positions().isEmpty()) {
            runner.retryFailedEventsOnce();
        }
    }

    private void start(Partition partition, ConsumerSql.Opening opening, Consumer<?, ?> kafka) {
        if (opening.warning() != null) {
            LOG.warn("{}", opening.warning());
        }
        inbox.metrics().countLost(opening.lost());
        if (partition.lockedUntil != null || opening.offset() != partition.attempted) { // otherwise a record that has failed is still next
            partition.blockage.end();
        }
        partition.lockedUntil = null;
        kafka.seek(partition.id, opening.offset());
        kafka.resume(Set.of(partition.id));
        move(partition, opening.offset(), opening.mark());
    }

    /** Pauses a partition whose bookmark is locked, so that the others can go on. */
    private void postpone(Partition partition, long unread, Consumer<?, ?> kafka) {
        String why = "another transaction has locked its bookmark, probably for a listener that hangs in another instance";
        if (partition.lockedUntil == null) {
            LOG.warn("Consumer {} could not open {}, and will try again: {}", sql.name(), partition.id, why);
        }
        kafka.pause(Set.of(partition.id));
        partition.unread = unread;
        partition.lockedUntil = Instant.now().plus(CHECK_INTERVAL);
        partition.blockage.fail(why);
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
        Map<TopicPartition, Long> positions = positions();
        if (positions.isEmpty()) {
            sql.settings().topics().forEach(topic -> kafka.partitionsFor(topic, KAFKA_TIMEOUT));
        } else {
            kafka.committed(positions.keySet(), KAFKA_TIMEOUT);
            inbox.transactions().inPlain(() -> positions.forEach(sql::checkBookmark));
            positions.keySet().forEach(id -> advance(partitions.get(id), kafka.position(id, KAFKA_TIMEOUT)));
        }
        checkedAt = Instant.now();
    }

    /** Runs a step, and reports whether it succeeded. No exception may reach the container, which would skip the records. */
    private boolean attempt(Blockage blockage, String what, Runnable step) {
        try {
            step.run();
            return true;
        } catch (Fault fault) {
            runner.stopAt(fault);
        } catch (RuntimeException | Error e) {
            backOff(blockage, what, e);
        }
        return false;
    }

    void onPollFailure(Exception e) {
        backOff(reading, "poll Kafka", e);
    }

    /** Logs a failure, and waits before the next attempt. */
    private void backOff(Blockage blockage, String what, Throwable e) {
        blockage.fail(Fault.describe(e));
        LOG.warn("Consumer {} could not {}, and will try again: {}", sql.name(), what, Fault.describe(e));
        runner.pause();
    }

    /** Returns the next offset of each open partition. */
    Map<TopicPartition, Long> positions() {
        Map<TopicPartition, Long> positions = new HashMap<>();
        partitions.forEach((id, partition) -> Stream.ofNullable(partition.position).forEach(position -> positions.put(id, position.offset())));
        return positions;
    }

    /** Returns the offset from which each assigned partition's lag counts. */
    Map<TopicPartition, Long> unread() {
        return partitions.values().stream().filter(partition -> partition.unread >= 0)
                .collect(Collectors.toMap(partition -> partition.id, partition -> partition.unread, Math::max));
    }

    Stream<Blockage> blockages() {
        return Stream.concat(partitions.values().stream().map(partition -> partition.blockage), Stream.of(reading, committing));
    }
}
