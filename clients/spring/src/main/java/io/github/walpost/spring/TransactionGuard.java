package io.github.walpost.spring;

import java.sql.Connection;
import java.sql.SQLException;
import java.util.Objects;
import javax.sql.DataSource;
import org.jspecify.annotations.Nullable;
import org.postgresql.core.BaseConnection;
import org.postgresql.core.TransactionState;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.TransactionSystemException;
import org.springframework.util.Assert;

/**
 * Checks without a round trip that a listener has left its transaction fit to commit. Otherwise the driver
 * would silently roll back, or commit a new transaction that does not record the event.
 */
final class TransactionGuard {
    private static final String SETTING = "default_transaction_read_only";
    /**
     * A column for the statement that reads the event. The setting has no effect on a transaction that has begun,
     * reverts when that ends, and is one of the few whose changes PostgreSQL reports to the driver.
     */
    static final String MARK = "set_config('" + SETTING + "', 'on', true)";

    private final TransactionStatus status;
    private final @Nullable Jpa jpa;
    private final BaseConnection driver;
    private final @Nullable String mark;

    /** Begins to guard a transaction that has selected {@link #MARK}. */
    TransactionGuard(Database database, TransactionStatus status) {
        this.status = status;
        this.jpa = database.jpa();
        DataSource dataSource = database.dataSource();
        Connection connection = DataSourceUtils.getConnection(dataSource);
        try {
            this.driver = connection.unwrap(BaseConnection.class);
        } catch (SQLException e) {
            throw new Fault("The consumer needs a data source whose connections unwrap to those of the PostgreSQL JDBC driver", e);
        } finally {
            DataSourceUtils.releaseConnection(connection, dataSource);
        }
        this.mark = driver.getParameterStatus(SETTING);
    }

    /** Flushes JPA's changes as the commit would, and fails unless the transaction can commit. */
    void flushAndCheck() {
        check();
        if (jpa == null || !jpa.isFlushManual()) {
            status.flush();
            check();
        }
    }

    void check() {
        Assert.state(driver.getTransactionState() != TransactionState.FAILED,
                "The listener caught a statement's error, which had aborted the transaction. To tolerate a duplicate key, use ON CONFLICT");
        Assert.state(driver.getTransactionState() == TransactionState.OPEN && Objects.equals(mark, driver.getParameterStatus(SETTING)),
                "The listener has committed or rolled back the consumer's transaction");
        Assert.state(!status.isRollbackOnly(), "The listener caught an exception that had marked the transaction rollback-only");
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
