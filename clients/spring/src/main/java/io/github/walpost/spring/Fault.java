package io.github.walpost.spring;

import org.jspecify.annotations.Nullable;
import org.postgresql.util.PSQLException;
import org.postgresql.util.ServerErrorMessage;
import org.springframework.core.NestedExceptionUtils;

/** An error that stops a consumer, because only an operator can resolve it. */
final class Fault extends RuntimeException {
    private static final long serialVersionUID = 1;

    Fault(String message, @Nullable Throwable cause) {
        super(message, cause);
    }

    /** Describes a failure by its root cause. Of PostgreSQL's errors it keeps the message and the hint, but not the PL/pgSQL stack. */
    static String describe(Throwable failure) {
        Throwable cause = NestedExceptionUtils.getMostSpecificCause(failure);
        if (cause instanceof PSQLException e && e.getServerErrorMessage() != null) {
            ServerErrorMessage error = e.getServerErrorMessage();
            return error.getMessage() + " (SQLSTATE " + error.getSQLState() + ")" + (error.getHint() == null ? "" : ". " + error.getHint());
        }
        return cause.toString();
    }
}
