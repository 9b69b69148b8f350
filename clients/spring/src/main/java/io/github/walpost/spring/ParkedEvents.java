package io.github.walpost.spring;

import java.sql.ResultSet;
import java.sql.SQLException;
import java.time.Instant;
import java.time.OffsetDateTime;
import java.util.List;
import java.util.UUID;
import org.jspecify.annotations.Nullable;
import org.springframework.util.Assert;

/** Lists, retries and skips one consumer's parked events. All methods are safe beside running consumers. */
public final class ParkedEvents {
    /**
     * An unresolved parked event.
     *
     * @param reason {@code failed}, {@code crash}, {@code too_old}, {@code unhandled} for an event that waits for an instance with its listener,
     *     or for one that waits for an earlier event, {@code gap} or {@code held}
     * @param nextAttemptAt null unless the event has failed and is retried automatically
     */
    public record Event(UUID id, String type, String aggregateType, String aggregateId, @Nullable Long version, @Nullable String tenantId,
            String reason, String error, int attempts, Instant parkedAt, @Nullable Instant nextAttemptAt) {}

    private final ConsumerSql sql;
    private final Transactions transactions;

    ParkedEvents(ConsumerSql sql, Transactions transactions) {
        this.sql = sql;
        this.transactions = transactions;
    }

    /** Returns the oldest events. Those that only wait for an earlier event come last. */
    public List<Event> list(int limit) {
        Assert.isTrue(limit > 0, "The limit must be at least 1");
        String query = """
                select event_id, event_type, aggregate_type, aggregate_id, aggregate_version, tenant_id, reason, error, attempts, parked_at,
                       case when reason = 'failed' and isfinite(next_attempt_at) then next_attempt_at end as next_attempt_at
                  from %s where consumer = ? and resolved_at is null order by reason in ('gap', 'held'), seq limit ?""";
        return transactions.queryInPlain(() -> sql.jdbc().query(query.formatted(sql.qualify("parked_events")), ParkedEvents::toEvent, sql.name(), limit));
    }

    /** Makes all failed events due, and returns their number. A running consumer attempts them within seconds. */
    public long retryAll() {
        return transactions.queryInPlain(() -> sql.retryEvents(null));
    }

    /** Makes one event due, also one that is parked as {@code too_old}. It returns false if a retry cannot apply the event. */
    public boolean retry(UUID id) {
        Assert.notNull(id, "The id is null");
        return transactions.queryInPlain(() -> sql.retryEvents(id)) > 0;
    }

    /** Gives up an event for good, so that its aggregate continues. The reason is stored with the event. */
    public void skip(UUID id, String why) {
        Assert.hasText(why, "Skipping an event needs a reason");
        transactions.inPlain(() -> sql.skipEvent(id, why));
    }

    private static Event toEvent(ResultSet row, int number) throws SQLException {
        OffsetDateTime next = row.getObject("next_attempt_at", OffsetDateTime.class);
        return new Event(row.getObject("event_id", UUID.class), row.getString("event_type"), row.getString("aggregate_type"), row.getString("aggregate_id"),
                row.getObject("aggregate_version", Long.class), row.getString("tenant_id"), row.getString("reason"), row.getString("error"),
                row.getInt("attempts"), row.getObject("parked_at", OffsetDateTime.class).toInstant(), next == null ? null : next.toInstant());
    }
}
