package io.github.walpost.spring;

import io.github.walpost.spring.ConsumerSql.Row;
import java.sql.SQLException;
import java.sql.SQLTransientConnectionException;
import java.util.List;
import java.util.Objects;
import java.util.UUID;
import java.util.function.Supplier;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.jspecify.annotations.Nullable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.util.Assert;
import org.springframework.util.ReflectionUtils;

/** One consumer's transactions: it runs the handlers for the rows of a SQL function, and parks the events that fail. */
final class Inbox {
    private static final Logger LOG = LoggerFactory.getLogger(Inbox.class);
    /** The SQLSTATEs that are not the event's fault. 25P02 means that the handler has caught a statement's error. */
    private static final Pattern OUTAGE = Pattern.compile("(?!25P02)(08|25|40|53|55|57|58).*");

    private final ConsumerSql sql;
    private final Handlers handlers;
    private final TransactionTemplate transaction;

    Inbox(ConsumerSql sql, Handlers handlers, Database database) {
        this.sql = sql;
        this.handlers = handlers;
        this.transaction = new TransactionTemplate(database.manager());
        this.transaction.setIsolationLevel(TransactionTemplate.ISOLATION_READ_COMMITTED);
    }

    ConsumerSql sql() {
        return sql;
    }

    Handlers handlers() {
        return handlers;
    }

    TransactionTemplate transaction() {
        return transaction;
    }

    /** Applies or parks a record's events. After an exception, the record must be received again. */
    void receive(long position, ConsumerRecord<byte[], byte[]> record) {
        process(() -> sql.receiveNext(position, record), record);
    }

    /** Retries one aggregate's parked events, and reports whether any were due. */
    boolean retry() {
        return !process(sql::retryParked, null).isEmpty();
    }

    /** Applies a record's events without a bookmark and without parking, and returns the record's outcome. */
    String deliver(ConsumerRecord<byte[], byte[]> record) {
        return new Attempt().run(() -> sql.receiveRecord(record)).get(0).outcome();
    }

    private List<Row> process(Supplier<List<Row>> query, @Nullable ConsumerRecord<byte[], byte[]> record) {
        while (true) { // a failure rolls back the other events too, so the query runs again
            Attempt attempt = new Attempt();
            try {
                return attempt.run(query);
            } catch (RuntimeException | Error e) {
                UUID event = attempt.event;
                Throwable failure = Objects.requireNonNullElse(attempt.failure, e);
                boolean rollbackFailed = failure != e;
                // A retry backs off after an outage too, or an event that times out would block the other retries.
                if (event == null || record != null && (rollbackFailed || isOutage(failure))) {
                    ReflectionUtils.rethrowRuntimeException(failure);
                }
                String why = NestedExceptionUtils.getMostSpecificCause(failure).toString();
                transaction.executeWithoutResult(status -> sql.parkRecord(event, why, record));
                LOG.error("Consumer {} failed on event {}, which is parked for a retry", sql.name(), event, failure);
            }
        }
    }

    /** Reports whether the failure is the database's or another service's. The outermost SQLException decides. */
    private boolean isOutage(Throwable failure) {
        List<Throwable> causes = Stream.iterate(failure, Objects::nonNull, Throwable::getCause).limit(100).toList();
        return causes.stream().anyMatch(cause -> sql.settings().outageExceptions().stream().anyMatch(type -> type.isInstance(cause)))
                || causes.stream().filter(SQLException.class::isInstance).map(SQLException.class::cast).limit(1).anyMatch(
                        e -> e instanceof SQLTransientConnectionException || OUTAGE.matcher(String.valueOf(e.getSQLState())).matches());
    }

    /** One transaction, and what has gone wrong in it. */
    private final class Attempt {
        /** The last event that reached a handler. A failed commit counts as its failure. */
        private @Nullable UUID event;
        /** The failure before the rollback, whose own exception replaces it after a lost connection. */
        private @Nullable Throwable failure;

        List<Row> run(Supplier<List<Row>> query) {
            return transaction.execute(status -> {
                try {
                    List<Row> rows = query.get();
                    rows.forEach(row -> apply(row, status));
                    probeAfterCallbacks(status);
                    return rows;
                } catch (RuntimeException | Error e) {
                    failure = e;
                    throw e;
                }
            });
        }

        private void apply(Row row, TransactionStatus status) {
            OutboxMessage message = row.message();
            if (row.outcome().equals("apply")) {
                event = message.id();
                if (handlers.call(message)) {
                    probe(status);
                }
            } else if (!row.outcome().equals("duplicate")) {
                LOG.warn("Consumer {} did not apply event {} of {} {}: {}", sql.name(), message.id(), message.aggregateType(), message.aggregateId(), row.outcome());
            }
        }

        private void probe(TransactionStatus status) {
            Assert.state(!status.isRollbackOnly(), "The listener caught an exception that had marked the transaction rollback-only");
            status.flush();
            sql.probe();
        }

        /** Repeats the probe after the handlers' BEFORE_COMMIT callbacks, which can catch a statement's error too. */
        private void probeAfterCallbacks(TransactionStatus status) {
            if (!TransactionSynchronizationManager.getSynchronizations().isEmpty()) {
                TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                    @Override
                    public void beforeCommit(boolean readOnly) {
                        probe(status);
                    }
                });
            }
        }
    }
}
