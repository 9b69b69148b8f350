package io.github.walpost.spring;

import java.sql.Connection;
import java.sql.SQLException;
import java.util.Set;
import javax.sql.DataSource;
import org.postgresql.core.BaseConnection;
import org.postgresql.core.TransactionState;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.TransactionSystemException;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.Assert;

/**
 * Checks that a listener has left its transaction fit to commit. Otherwise the driver would silently roll back, or commit
 * a new transaction that does not record the event. The cursor of the SQL function walpost_forbid_commit fails a listener's commit.
 */
final class TransactionGuard {
    private static final String CLOSE_CURSOR = "close \"a handler must not commit or roll back\"";
    /** The managers whose commit does nothing but call the driver's, which sends no second COMMIT. */
    private static final Set<Class<?>> PLAIN_MANAGERS = Set.of(JdbcTransactionManager.class, DataSourceTransactionManager.class);

    private final Database database;
    private final TransactionStatus status;
    private final BaseConnection driver;
    private boolean committed;

    TransactionGuard(Database database, TransactionStatus status) {
        this.database = database;
        this.status = status;
        DataSource dataSource = database.dataSource();
        Connection connection = DataSourceUtils.getConnection(dataSource);
        try {
            this.driver = connection.unwrap(BaseConnection.class);
        } catch (SQLException e) {
            throw new Fault("The consumer needs a data source whose connections unwrap to those of the PostgreSQL JDBC driver", e);
        } finally {
            DataSourceUtils.releaseConnection(connection, dataSource);
        }
    }

    /** Flushes JPA's changes as the commit would, and fails unless the transaction can commit. */
    void flushAndCheck() {
        check();
        if (database.jpa() == null || !database.jpa().isFlushManual()) {
            status.flush();
            check();
        }
    }

    void check() {
        Assert.state(driver.getTransactionState() != TransactionState.FAILED,
                "The listener caught a statement's error, which had aborted the transaction. To tolerate a duplicate key, use ON CONFLICT");
        Assert.state(driver.getTransactionState() == TransactionState.OPEN || committed,
                "The listener has ended the consumer's transaction. It must not commit or roll back its connection");
        Assert.state(!status.isRollbackOnly(), "The listener caught an exception that had marked the transaction rollback-only");
    }

    /** Closes the cursor, which fails if the listener has ended the transaction. */
    void allowCommit() {
        database.jdbc().execute(CLOSE_CURSOR);
    }

    /** Closes the cursor. It commits in the same round trip, unless the manager or a callback besides the caller's can still write. */
    void finish() {
        committed = database.manager() instanceof DataSourceTransactionManager manager && PLAIN_MANAGERS.contains(manager.getClass())
                && manager.getTransactionExecutionListeners().isEmpty() && TransactionSynchronizationManager.getSynchronizations().size() == 1;
        database.jdbc().execute(committed ? CLOSE_CURSOR + "; commit" : CLOSE_CURSOR);
    }

    /** Closes the cursor that an earlier failure has left in a test's transaction, if there is one. */
    static void closeLeftCursor(Database database) {
        database.jdbc().execute("do $$ begin execute '" + CLOSE_CURSOR + "'; exception when invalid_cursor_name then end $$");
    }

    /** Rolls back what Spring has left open. After a callback's TransactionException, it would commit by resetting the connection's autocommit. */
    void rollBack() {
        try {
            if (!driver.isClosed()) {
                driver.rollback();
            }
        } catch (SQLException e) {
            throw new TransactionSystemException("Could not roll back the consumer's transaction", e);
        }
    }
}
