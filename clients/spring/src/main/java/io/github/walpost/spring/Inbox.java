package io.github.walpost.spring;

import io.github.walpost.spring.ConsumerSql.Row;
import java.sql.SQLTransientConnectionException;
import java.time.Duration;
import java.util.List;
import java.util.UUID;
import java.util.function.Function;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.common.TopicPartition;
import org.jspecify.annotations.Nullable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.util.Assert;
import org.springframework.util.ReflectionUtils;

/** One consumer's handling of events: it attempts each one, and parks those that keep failing. */
record Inbox(ConsumerSql sql, Transactions transactions, Handlers handlers, List<OutboxInterceptor> interceptors, Tracing tracing, Metrics metrics,
        Failures failures) {
    private static final Logger LOG = LoggerFactory.getLogger(Inbox.class);
    /** A record gets a third attempt only if the first two took less time than this. */
    private static final Duration THIRD_ATTEMPT_WITHIN = Duration.ofSeconds(2);

    /** Applies or parks a record's event. After an exception, the record must be received again. */
    Row receive(long position, ConsumerRecord<byte[], byte[]> record) {
        long started = System.nanoTime();
        Function<@Nullable UUID, Row> query = known -> sql.receiveOne(position, record, handlers);
        Attempt attempt = attempt(query);
        Throwable firstFailure = attempt.failure();
        for (int number = 1; needsParking(attempt) && !isOutage(attempt.failure()); number++) {
            if (number == 3 || number == 2 && since(started).compareTo(THIRD_ATTEMPT_WITHIN) >= 0) {
                // The check keeps a restored database from holding the rewound events after this one.
                park(attempt, record, () -> sql.checkBookmark(new TopicPartition(record.topic(), record.partition()), position));
                return count(requireCommit(attempt(query)), since(started)); // moves the bookmark
            }
            attempt = attempt(query);
            if (attempt.isCommitted() && attempt.event() != null) {
                LOG.warn("Consumer {} has applied event {} after a failure: {}", sql.name(), attempt.event(), Failures.summarize(firstFailure));
            }
        }
        return count(requireCommit(attempt), since(started));
    }

    /**
     * Makes one attempt on the next parked event of an event's aggregate, or without an id of any aggregate that is due.
     * The event backs off after an outage too, or one that times out would block the other retries.
     */
    Row retry(@Nullable UUID due) {
        long started = System.nanoTime();
        Attempt attempt = attempt(known -> sql.retryOne(known == null ? due : known, handlers));
        if (!needsParking(attempt)) {
            return count(requireCommit(attempt), since(started));
        }
        park(attempt, null, () -> {});
        metrics.countEvent("parked", since(started));
        return new Row("gap", "failed", attempt.row().message(), attempt.row().trace(), null, null);
    }

    /** Applies a batch. After an exception, its records must be received one by one. */
    void receive(Batch batch) {
        long started = System.nanoTime();
        Batch.Result result = batch.apply();
        countAll(result.rows(), since(started));
        metrics.countAttempts("applied", result.handled());
    }

    /** Records events that need no listener in one transaction. After an exception, they must be received one by one. */
    void receiveIgnored(long position, List<ConsumerRecord<byte[], byte[]>> records) {
        long started = System.nanoTime();
        List<Row> rows = transactions.queryInPlain(() -> {
            List<Row> received = sql.receiveBatch(position, records, handlers);
            Assert.state(received.stream().noneMatch(Row::isToApply), "A record that seemed to be ignored has a listener");
            return received;
        });
        countAll(rows, since(started));
    }

    /** Applies a record's event and those that it releases, without a bookmark and without parking, and returns the record's outcome. */
    String deliver(ConsumerRecord<byte[], byte[]> record) {
        transactions.inPlain(sql::requireTables);
        if (transactions.isCallerInTransaction()) {
            TransactionGuard.closeLeftCursor(transactions.database());
        }
        Attempt first = requireSuccess(Attempt.run(this, known -> sql.receiveOne(null, record, handlers)));
        for (Row row = first.row(); row.due() != null; ) {
            if (transactions.isCallerInTransaction()) {
                transactions.database().clearEntities();
            }
            UUID due = row.due();
            row = requireSuccess(Attempt.run(this, known -> sql.retryOne(known == null ? due : known, handlers))).row();
        }
        if (first.row().outcome().equals("ignored")) {
            handlers.logIgnored(first.row());
        }
        return first.row().outcome();
    }

    /** Tells the consumer's other instances which event types this one has listeners for. */
    void storeTypes() {
        transactions.inPlain(() -> sql.storeHandlers(handlers));
    }

    Tracing.Span startSpan(Row row) {
        return tracing.start(sql.name(), row);
    }

    private Attempt attempt(Function<@Nullable UUID, Row> query) {
        Attempt attempt = Attempt.run(this, query);
        if (attempt.event() != null) {
            metrics.countAttempts(attempt.isCommitted() ? "applied" : "failed", 1);
        }
        return attempt;
    }

    /** Reports whether an attempt has failed because of its event. */
    private static boolean needsParking(Attempt attempt) {
        return !attempt.isCommitted() && attempt.event() != null && !(attempt.failure() instanceof Fault);
    }

    /** Reports whether a failure or one of its causes means that the database or another service is down. */
    private boolean isOutage(Throwable failure) {
        return Failures.causes(failure).stream().anyMatch(cause -> cause instanceof SQLTransientConnectionException
                || sql.settings().outageExceptions().stream().anyMatch(type -> type.isInstance(cause)));
    }

    private void park(Attempt attempt, @Nullable ConsumerRecord<byte[], byte[]> record, Runnable check) {
        transactions.inPlain(() -> {
            check.run();
            sql.parkRecord(attempt.event(), Failures.format(attempt.failure()), record);
        });
        logFailure("Consumer {} failed on event {}, which is parked for a retry: {}", attempt);
    }

    private void logFailure(String format, Attempt attempt) {
        LOG.atError().setCause(failures.limitTrace(attempt.failure())).log(format, sql.name(), attempt.event(), Failures.summarize(attempt.failure()));
    }

    private Row requireCommit(Attempt attempt) {
        if (!attempt.isCommitted()) {
            ReflectionUtils.rethrowRuntimeException(attempt.failure());
        }
        if (attempt.failure() != null) {
            logFailure("Consumer {} has applied event {}, but code after its commit failed: {}", attempt);
        }
        return attempt.row();
    }

    private static Attempt requireSuccess(Attempt attempt) {
        if (attempt.failure() != null) {
            ReflectionUtils.rethrowRuntimeException(attempt.failure());
        }
        return attempt;
    }

    private void countAll(List<Row> rows, Duration took) {
        Duration each = took.dividedBy(rows.size());
        rows.forEach(row -> count(row, each));
    }

    /** Counts a committed row, and logs an event that has had no effect, unless its failure has been logged. */
    private Row count(Row row, Duration took) {
        OutboxMessage message = row.message();
        if (message == null) {
            return row;
        }
        metrics.countEvent(switch (row.outcome()) {
            case "apply" -> "applied";
            case "gap" -> "held".equals(row.reason()) || "too_old".equals(row.reason()) ? row.reason() : "parked";
            default -> row.outcome();
        }, took);
        if (row.outcome().equals("ignored")) {
            handlers.logIgnored(row);
        } else if (!row.isToApply() && !row.outcome().equals("duplicate") && !(row.outcome().equals("gap") && "failed".equals(row.reason()))) {
            LOG.warn("Consumer {} did not apply event {} of {} {}: {}", sql.name(), message.id(), message.aggregateType(), message.aggregateId(),
                    row.reason() == null ? row.outcome() : row.outcome() + ", parked as " + row.reason());
        }
        return row;
    }

    private static Duration since(long started) {
        return Duration.ofNanos(System.nanoTime() - started);
    }
}
