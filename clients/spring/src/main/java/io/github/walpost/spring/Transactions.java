package io.github.walpost.spring;

import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Predicate;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.support.TransactionCallback;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** Runs one consumer's transactions, at the isolation level READ COMMITTED. It joins the caller's transaction if there is one, as in a test. */
final class Transactions {
    private static final Logger LOG = LoggerFactory.getLogger(Transactions.class);

    private final AtomicBoolean warned = new AtomicBoolean();
    private final Database database;
    private final JdbcTemplate jdbc;
    private final TransactionTemplate managed;
    private final TransactionTemplate plain;
    /** Whether the connections' default isolation level is READ COMMITTED, or null if that has to be checked. */
    private volatile @Nullable Boolean readCommitted;

    Transactions(Database database) {
        this.database = database;
        this.jdbc = database.jdbc();
        this.managed = new TransactionTemplate(database.manager());
        this.plain = new TransactionTemplate(new JdbcTransactionManager(database.dataSource()));
    }

    Database database() {
        return database;
    }

    boolean isCallerInTransaction() {
        return TransactionSynchronizationManager.isActualTransactionActive() && TransactionSynchronizationManager.hasResource(database.dataSource());
    }

    /** Runs listeners in a transaction of the application's manager. */
    <T> T inManaged(TransactionCallback<T> work) {
        return execute(managed, work);
    }

    /** Runs the consumer's own statements in a JDBC transaction, which needs no tenant. */
    void inPlain(Runnable work) {
        queryInPlain(() -> {
            work.run();
            return true;
        });
    }

    <T> T queryInPlain(Supplier<T> query) {
        return isCallerInTransaction() ? query.get() : execute(plain, status -> query.get());
    }

    /** Runs a query as {@link #queryInPlain} does, but undoes its changes unless its result is to be kept. */
    <T> T peek(Supplier<T> query, Predicate<T> keep) {
        if (isCallerInTransaction()) {
            jdbc.execute("savepoint walpost");
            T result = query.get();
            jdbc.execute(keep.test(result) ? "release walpost" : "rollback to walpost; release walpost");
            return result;
        }
        return execute(plain, status -> {
            T result = query.get();
            if (!keep.test(result)) {
                status.setRollbackOnly();
            }
            return result;
        });
    }

    private <T> T execute(TransactionTemplate template, TransactionCallback<T> work) {
        try {
            return template.execute(status -> {
                isolate(status);
                return work.doInTransaction(status);
            });
        } catch (RuntimeException e) {
            if (Boolean.TRUE.equals(readCommitted)) {
                readCommitted = null; // the SQL functions fail if the default has changed
            }
            throw e;
        }
    }

    /** Sets a new transaction's isolation level if necessary. The template would query it each time, and change it for the whole session. */
    private void isolate(TransactionStatus status) {
        if (!status.isNewTransaction()) {
            return;
        }
        Boolean known = readCommitted;
        if (known == null) {
            known = "read committed".equals(jdbc.queryForObject("show transaction_isolation", String.class));
            readCommitted = known;
        }
        if (!known) {
            if (warned.compareAndSet(false, true)) {
                LOG.warn("The consumer's connections have another isolation level than READ COMMITTED, at which its listeners run. "
                        + "A listener that relies on that level must lock the rows that it reads");
            }
            jdbc.execute("set transaction isolation level read committed");
        }
        TransactionSynchronizationManager.setCurrentTransactionIsolationLevel(TransactionTemplate.ISOLATION_READ_COMMITTED);
    }
}
