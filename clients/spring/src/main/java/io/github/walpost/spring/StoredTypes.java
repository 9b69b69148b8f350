package io.github.walpost.spring;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import org.jspecify.annotations.Nullable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.slf4j.event.Level;
import org.springframework.context.SmartLifecycle;
import org.springframework.scheduling.concurrent.CustomizableThreadFactory;

/**
 * Keeps the listeners' event types stored in the database, so that an instance without those listeners does not ignore their events.
 * It runs for as long as the application does, because a service can write events while its consumers are blocked or not started.
 */
final class StoredTypes implements SmartLifecycle {
    private static final Logger LOG = LoggerFactory.getLogger(StoredTypes.class);
    private static final Duration INTERVAL = Duration.ofMinutes(1);
    private static final Duration INTERVAL_AFTER_FAILURE = Duration.ofSeconds(5);
    /** Precedes the phases of the web server and of Kafka's containers, and follows that of the connection pool. */
    private static final int PHASE = 1;

    private final List<Inbox> inboxes = new ArrayList<>();
    private volatile @Nullable ScheduledExecutorService timers;

    void add(Inbox inbox) {
        inboxes.add(inbox);
    }

    @Override
    public synchronized void start() {
        CustomizableThreadFactory threads = new CustomizableThreadFactory("walpost-types-");
        threads.setDaemon(true); // a job that starts no consumer must still exit
        ScheduledExecutorService started = new ScheduledThreadPoolExecutor(inboxes.size(), threads, new ThreadPoolExecutor.DiscardPolicy());
        timers = started;
        inboxes.forEach(inbox -> store(inbox, started, Level.WARN));
    }

    /** Stores a consumer's types, and schedules the next call. Only the first of consecutive failures is a warning. */
    private static void store(Inbox inbox, ScheduledExecutorService timer, Level failureLevel) {
        try {
            inbox.storeTypes();
            timer.schedule(() -> store(inbox, timer, Level.WARN), INTERVAL.toMillis(), TimeUnit.MILLISECONDS);
        } catch (RuntimeException | Error e) {
            LOG.atLevel(failureLevel).log("Consumer {} could not store its listeners' event types, and will try again: {}",
                    inbox.sql().name(), Fault.describe(e));
            timer.schedule(() -> store(inbox, timer, Level.DEBUG), INTERVAL_AFTER_FAILURE.toMillis(), TimeUnit.MILLISECONDS);
        }
    }

    @Override
    public synchronized void stop() {
        if (timers != null) {
            timers.shutdownNow();
            timers = null;
        }
    }

    @Override
    public boolean isRunning() {
        return timers != null;
    }

    @Override
    public int getPhase() {
        return PHASE;
    }
}
