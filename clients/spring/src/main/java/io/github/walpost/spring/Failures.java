package io.github.walpost.spring;

import java.sql.BatchUpdateException;
import java.sql.SQLException;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;
import org.postgresql.util.PSQLException;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.util.StringUtils;

/** Describes the failures of one consumer's listeners, for its tables and for the log. */
final class Failures {
    private static final Duration TRACE_INTERVAL = Duration.ofMinutes(1);
    /** Leaves room for several causes in the 2,000 characters that the SQL stores. */
    private static final int MAX_MESSAGE = 450;
    private static final int MAX_CAUSES = 4;
    /** The packages whose frames do not show where a service has gone wrong. */
    private static final List<String> LIBRARIES = List.of("java.", "jdk.", "sun.", "jakarta.", "org.springframework.", "org.hibernate.", "org.postgresql.",
            "com.zaxxer.", "tools.jackson.", "io.micrometer.", "io.github.walpost.");

    /** When each kind of failure has last had its stack trace logged. */
    private final Map<String, Instant> traced = new HashMap<>();

    /** Returns a failure and then its causes. */
    static List<Throwable> causes(Throwable failure) {
        return Stream.iterate(failure, Objects::nonNull, Throwable::getCause).limit(100).toList();
    }

    /** Returns the text for a parked event: the failure, the place that raised it, and its innermost causes, without a statement's parameters. */
    static String format(Throwable failure) {
        List<Throwable> causes = causes(failure);
        List<String> lines = new ArrayList<>(List.of(describe(failure)));
        findPlace(failure).ifPresent(place -> lines.add("  at " + place));
        causes.stream().skip(Math.max(1, causes.size() - MAX_CAUSES + 1)).forEach(cause -> lines.add("Caused by: " + describe(cause)));
        return String.join("\n", lines);
    }

    /** Describes one exception. The driver's messages quote rows and a JDBC batch's parameters, and those of their wrappers repeat them. */
    private static String describe(Throwable failure) {
        String message = Objects.toString(failure.getMessage(), "");
        if (failure instanceof BatchUpdateException) {
            message = "";
        } else if (failure instanceof PSQLException e && e.getServerErrorMessage() != null) {
            message = Fault.describe(e);
        }
        for (Throwable cause : causes(failure)) {
            if (cause != failure && cause instanceof SQLException && StringUtils.hasText(cause.getMessage()) && message.contains(cause.getMessage())) {
                message = message.substring(0, message.indexOf(cause.getMessage())).replaceFirst("[\\s:;\\[]+$", "");
            }
        }
        return failure.getClass().getName() + (message.isEmpty() ? "" : ": " + StringUtils.truncate(message, MAX_MESSAGE));
    }

    /** Returns the service's own frame that is nearest to the root cause. A failure at the commit has none. */
    private static Optional<StackTraceElement> findPlace(Throwable failure) {
        return causes(failure).stream().flatMap(cause -> Arrays.stream(cause.getStackTrace())
                        .filter(frame -> frame.getLineNumber() > 0 && LIBRARIES.stream().noneMatch(frame.getClassName()::startsWith)).limit(1))
                .reduce((outer, inner) -> inner);
    }

    /** Describes a failure by its root cause, in one line. */
    static String summarize(Throwable failure) {
        return Fault.describe(failure).replaceAll("\\s*\\R\\s*", " ");
    }

    /** Returns the failure if its stack trace is to be logged, which is once a minute for each root cause's class and place. */
    synchronized @Nullable Throwable limitTrace(Throwable failure) {
        Throwable root = NestedExceptionUtils.getMostSpecificCause(failure);
        String kind = root.getClass().getName() + (root instanceof SQLException e ? e.getSQLState() : "") + findPlace(failure);
        Instant now = Instant.now();
        traced.values().removeIf(time -> time.plus(TRACE_INTERVAL).isBefore(now));
        return traced.putIfAbsent(kind, now) == null ? failure : null;
    }
}
