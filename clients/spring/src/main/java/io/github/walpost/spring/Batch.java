package io.github.walpost.spring;

import io.github.walpost.spring.ConsumerSql.Row;
import io.github.walpost.spring.Handlers.Handler;
import java.util.List;
import java.util.function.BooleanSupplier;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.Assert;

/** One transaction for consecutive records of a partition. It commits whole or not at all. */
record Batch(Inbox inbox, long position, List<ConsumerRecord<byte[], byte[]>> records, BooleanSupplier stopping) {
    /**
     * Makes a COMMIT fail, because that evaluates the open holdable cursors. A listener's COMMIT would
     * otherwise record the batch's later events as applied before their listeners have run.
     */
    private static final String FORBID_COMMIT =
            "declare walpost_batch cursor with hold for select ('A listener must not commit. ' || random())::integer";
    private static final String ALLOW_COMMIT = "close walpost_batch";

    /** The rows of a committed batch, and how many of them had a listener. */
    record Result(List<Row> rows, int handled) {}

    /** Applies the records. After an exception, they must be applied one by one. */
    Result apply() {
        return inbox.transactions().inManaged(this::applyAll);
    }

    private Result applyAll(TransactionStatus status) {
        Database database = inbox.transactions().database();
        database.jdbc().execute(FORBID_COMMIT);
        List<Row> rows = inbox.sql().receiveBatch(position, records, inbox.handlers());
        TransactionGuard guard = new TransactionGuard(database.dataSource(), status);
        int callbacks = TransactionSynchronizationManager.getSynchronizations().size();
        int handled = 0;
        for (Row row : rows) {
            Assert.state(!stopping.getAsBoolean(), "The consumer is stopping");
            if (row.isToApply()) {
                call(inbox.handlers().find(row.message()), row, guard);
                Assert.state(TransactionSynchronizationManager.getSynchronizations().size() == callbacks,
                        "A listener has registered a transaction synchronization, as @TransactionalEventListener does");
                Assert.state(database.jpa() == null || !database.jpa().hasWorkAtCommit(),
                        "Hibernate has work for the commit, as after an optimistic lock mode or with Envers");
                database.clearEntities();
                handled++;
            }
        }
        database.jdbc().execute(ALLOW_COMMIT);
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
