package io.github.walpost.spring;

import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.Optional;
import org.jspecify.annotations.Nullable;

/** How long one piece of a consumer's work has been running or failing, and its last error. One thread writes it, and any may read it. */
final class Blockage {
    private static final Duration UNHEALTHY_AFTER = Duration.ofMinutes(1);

    private final String subject;
    private volatile @Nullable Instant since;
    private volatile @Nullable String error;

    Blockage(String subject) {
        this.subject = subject;
    }

    /** Starts the clock, unless an earlier attempt has. */
    void begin() {
        if (since == null) {
            since = Instant.now();
        }
    }

    void fail(String description) {
        begin();
        error = description;
    }

    void end() {
        since = null;
        error = null;
    }

    /** Ends the blockage, and starts the clock again after a time within which the work normally repeats. */
    void endUntil(Duration grace) {
        since = Instant.now().plus(grace);
        error = null;
    }

    Duration duration() {
        Instant start = since;
        Duration passed = start == null ? Duration.ZERO : Duration.between(start, Instant.now());
        return passed.isNegative() ? Duration.ZERO : passed;
    }

    /** Describes the blockage if it has lasted for a minute. */
    Optional<String> problem() {
        String last = error;
        return Optional.ofNullable(since).filter(start -> start.plus(UNHEALTHY_AFTER).isBefore(Instant.now()))
                .map(start -> subject + " is blocked since " + start.truncatedTo(ChronoUnit.SECONDS) + (last == null ? "" : ": " + last));
    }
}
