package io.github.walpost.spring;

import io.github.walpost.spring.ConsumerSql.Row;
import io.github.walpost.spring.Handlers.Handler;
import java.sql.SQLException;
import java.util.UUID;
import java.util.function.Function;
import org.jspecify.annotations.Nullable;
import org.springframework.dao.DataAccessException;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.Assert;
import org.springframework.util.ReflectionUtils;

/** One attempt to apply one event: its transaction, the interceptors around that, and what has gone wrong. */
final class Attempt {
    private final Inbox inbox;
    private final Transactions transactions;
    /** Reads the event, and records it as applied. Its argument is the id that an earlier call has returned. */
    private final Function<@Nullable UUID, Row> query;
    private final Thread thread = Thread.currentThread();
    private final boolean joining;
    private Row row = Row.NONE;
    private @Nullable Handler handler;
    private @Nullable UUID event;
    private Tracing.@Nullable Span span;
    private @Nullable Throwable failure;
    private boolean committed;

    private Attempt(Inbox inbox, Function<@Nullable UUID, Row> query) {
        this.inbox = inbox;
        this.transactions = inbox.transactions();
        this.query = query;
        this.joining = transactions.isCallerInTransaction();
    }

    /** Runs an attempt, and returns it whether or not it has succeeded. */
    static Attempt run(Inbox inbox, Function<@Nullable UUID, Row> query) {
        Attempt attempt = new Attempt(inbox, query);
        try {
            if (inbox.interceptors().isEmpty()) {
                attempt.transact();
            } else {
                attempt.intercept();
            }
        } catch (RuntimeException | Error e) {
            attempt.fail(e);
        }
        if (attempt.span != null) {
            attempt.span.end(attempt.failure);
        }
        return attempt;
    }

    Row row() {
        return row;
    }

    /** Returns the event to which a failure belongs, or null if no event has needed a listener. */
    @Nullable UUID event() {
        return event;
    }

    /** Returns the first failure, which an interceptor or a failed rollback may have hidden. */
    @Nullable Throwable failure() {
        return failure;
    }

    /** Reports whether the transaction has committed. A callback or an interceptor can fail even then. */
    boolean isCommitted() {
        return committed;
    }

    private void fail(Throwable cause) {
        if (failure == null) {
            failure = cause;
        }
    }

    private Row read() {
        UUID expected = event;
        row = query.apply(expected);
        if (expected != null && row.isToApply() && !row.message().id().equals(expected)) {
            row = Row.NONE; // another instance was faster, and the interceptors have not seen this event
        }
        handler = null;
        event = null;
        if (row.isToApply()) {
            event = row.message().id(); // set first, because a missing handler is the event's failure
            handler = inbox.handlers().find(row.message());
        }
        return row;
    }

    /** Reads the event within the interceptors. A bookmark that is missing only there is in other tables, because parking checks it again. */
    private Row readAgain() {
        try {
            return read();
        } catch (DataAccessException e) {
            Assert.state(!(e.getCause() instanceof SQLException cause && "WP001".equals(cause.getSQLState())),
                    () -> "The connection of the event's tenant does not find the consumer's bookmark. " + inbox.sql().explainTenants());
            throw e;
        }
    }

    /** Reads the event in advance, and applies it within the interceptors if it has a listener. */
    private void intercept() {
        transactions.peek(this::read, result -> handler == null);
        if (handler == null) {
            committed = true;
            return;
        }
        span = inbox.startSpan(row);
        proceed(row.message(), 0);
        Assert.state(committed, "An OutboxInterceptor has not called proceed");
    }

    private void proceed(OutboxMessage message, int next) {
        Assert.state(Thread.currentThread() == thread, "An OutboxInterceptor must call proceed on its own thread");
        if (next == inbox.interceptors().size()) {
            Assert.state(!committed, "An OutboxInterceptor has called proceed again after the commit");
            Assert.state(joining || !transactions.isCallerInTransaction(), "An OutboxInterceptor must call proceed outside a transaction");
            transact();
            return;
        }
        try {
            inbox.interceptors().get(next).intercept(message, () -> proceed(message, next + 1));
        } catch (Exception e) {
            ReflectionUtils.rethrowRuntimeException(e);
        }
    }

    private void transact() {
        failure = null;
        try {
            transactions.inManaged(status -> {
                try {
                    return apply(status);
                } catch (RuntimeException | Error e) {
                    fail(e);
                    throw e;
                }
            });
        } catch (RuntimeException | Error e) {
            fail(e);
        }
        if (failure != null) {
            ReflectionUtils.rethrowRuntimeException(failure);
        }
        committed = true;
    }

    private Row apply(TransactionStatus status) {
        boolean intercepted = span != null;
        if (!intercepted) {
            read();
        } else if (readAgain() == Row.NONE) {
            status.setRollbackOnly();
        }
        if (handler == null) {
            return row;
        }
        TransactionGuard guard = new TransactionGuard(transactions.database(), status);
        if (!intercepted) {
            span = inbox.startSpan(row);
        }
        try {
            handler.call(row.message());
            guard.check();
        } finally {
            if (status.isNewTransaction()) {
                TransactionSynchronizationManager.registerSynchronization(new Completion(guard, intercepted));
            }
        }
        if (!status.isNewTransaction()) { // a test's transaction does not commit, so nothing else would check the deferred constraints
            guard.flushAndCheck();
            guard.allowCommit();
            transactions.database().jdbc().execute("set constraints all immediate; set constraints all deferred");
        }
        return row;
    }

    /** Follows the end of the transaction. It is registered after the listener's own callbacks, which can spoil the transaction too. */
    private final class Completion implements TransactionSynchronization {
        private final TransactionGuard guard;
        private final boolean intercepted;
        private boolean committing;

        Completion(TransactionGuard guard, boolean intercepted) {
            this.guard = guard;
            this.intercepted = intercepted;
        }

        /** Flushes once, after the other callbacks of this phase have changed their entities. */
        @Override
        public void beforeCommit(boolean readOnly) {
            guard.flushAndCheck();
            guard.finish();
            committing = true;
        }

        /** Records what the other callbacks of this phase have done. Spring would only log an exception. */
        @Override
        public void beforeCompletion() {
            try {
                if (committing) {
                    guard.check();
                }
            } catch (RuntimeException e) {
                fail(e);
            }
        }

        @Override
        public void afterCompletion(int status) {
            committed = status == STATUS_COMMITTED && failure == null;
            if (!intercepted) {
                span.leave(); // before the connection closes, which may end a scope of its own
            }
            if (status == STATUS_UNKNOWN) {
                guard.rollBack();
            }
        }
    }
}
