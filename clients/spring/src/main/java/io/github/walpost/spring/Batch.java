package io.github.walpost.spring;

import io.github.walpost.spring.ConsumerSql.Row;
import io.github.walpost.spring.Handlers.Handler;
import java.time.Duration;
import java.util.List;
import java.util.function.BooleanSupplier;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.Assert;

/** One transaction for consecutive records of a partition. It commits whole or not at all. */
record Batch(Inbox inbox, long position, List<ConsumerRecord<byte[], byte[]>> records, BooleanSupplier stopping) {
    /** The time after which a batch calls no further listener, and so gives up its locks. */
    private static final Duration TIME_LIMIT = Duration.ofSeconds(5);

    /** The rows of a committed batch, and how many of them had a listener. */
    record Result(List<Row> rows, int handled) {}

    /** Applies the records. After an exception, they must be applied one by one. */
    Result apply() {
        return inbox.transactions().inManaged(this::applyAll);
    }

    private Result applyAll(TransactionStatus status) {
        long started = System.nanoTime();
        Database database = inbox.transactions().database();
        List<Row> rows = inbox.sql().receiveBatch(position, records, inbox.handlers());
        TransactionGuard guard = new TransactionGuard(database, status);
        SharedSession session = database.jpa() == null ? null : database.jpa().shareSession();
        int callbacks = TransactionSynchronizationManager.getSynchronizations().size();
        int handled = 0;
        for (Row row : rows) {
            Assert.state(!stopping.getAsBoolean(), "The consumer is stopping");
            Assert.state(System.nanoTime() - started < TIME_LIMIT.toNanos(), "The batch has reached its time limit");
            if (row.isToApply()) {
                call(inbox.handlers().find(row.message()), row, guard);
                Assert.state(TransactionSynchronizationManager.getSynchronizations().size() == callbacks,
                        "A listener has registered a transaction synchronization, as @TransactionalEventListener does");
                if (session != null) {
                    session.reset();
                }
                database.clearEntities();
                handled++;
            }
        }
        if (handled > 0) {
            guard.allowCommit();
        }
        return new Result(rows, handled);
    }

    private void call(Handler handler, Row row, TransactionGuard guard) {
        Tracing.Span span = inbox.startSpan(row);
        try {
            handler.call(row.message());
            guard.flushAndCheck();
        } catch (RuntimeException | Error e) {
            span.end(e);
            throw e;
        }
        span.end(null);
    }
}
