package io.github.walpost.spring;

import java.sql.ResultSet;
import java.sql.SQLException;
import java.time.Instant;
import java.time.OffsetDateTime;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import java.util.stream.Collectors;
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

    private static final Set<String> WAITING = Set.of("gap", "held", "unhandled");
    /** The warning for each reason whose events a retry can harm. */
    private static final Map<String, String> RISKS = Map.of(
            "too_old", "is older than the ids that the consumer has kept, so a retry can repeat its effect. Check that it has had none",
            "crash", "has stopped a consumer's process, and can do so again. Check that the cause is fixed");

    private final ConsumerSql sql;
    private final Transactions transactions;

    ParkedEvents(ConsumerSql sql, Transactions transactions) {
        this.sql = sql;
        this.transactions = transactions;
    }

    /** Returns the oldest events. Those that only wait come last. */
    public List<Event> list(int limit) {
        Assert.isTrue(limit > 0, "The limit must be at least 1");
        String query = """
                select event_id, event_type, aggregate_type, aggregate_id, aggregate_version, tenant_id, reason, error, attempts, parked_at,
                       case when reason = 'failed' and isfinite(next_attempt_at) then next_attempt_at end as next_attempt_at
                  from %s where consumer = ? and resolved_at is null order by reason in ('gap', 'held', 'unhandled'), seq limit ?""";
        return transactions.queryInPlain(() -> sql.jdbc().query(query.formatted(sql.qualify("parked_events")), ParkedEvents::toEvent, sql.name(), limit));
    }

    /** Makes the events due whose reason is {@code failed}, and returns their number. A running consumer attempts them within seconds. */
    public long retryAll() {
        return transactions.queryInPlain(() -> sql.retryEvents(null));
    }

    /** Makes one event due, as {@link #retry(UUID, boolean)} does without force. */
    public boolean retry(UUID id) {
        return retry(id, false);
    }

    /**
     * Makes one event due. It returns false if a retry cannot apply the event.
     *
     * @param force whether to accept an event that is parked as {@code too_old} or {@code crash}, which is otherwise an {@link IllegalStateException}
     */
    public boolean retry(UUID id, boolean force) {
        return transactions.queryInPlain(() -> {
            String risk = RISKS.get(lockState(id));
            Assert.state(force || risk == null, () -> "Event " + id + " " + risk + ", and then retry it with force");
            return sql.retryEvents(id) > 0;
        });
    }

    /** Gives up an event for good, so that its aggregate continues. The reason is stored with the event. It refuses an event that only waits. */
    public void skip(UUID id, String why) {
        Assert.hasText(why, "Skipping an event needs a reason");
        transactions.inPlain(() -> {
            String state = lockState(id);
            Assert.state(!WAITING.contains(state), () -> "Event " + id + " has not failed, but is parked as " + state
                    + ". It is applied when the earlier event or the listener that it waits for is there");
            sql.skipEvent(id, why);
        });
    }

    /** Returns an event's resolution, or the reason for which it is still parked. */
    String state(UUID id) {
        return transactions.queryInPlain(() -> lockState(id));
    }

    /** Counts by reason the events that {@link #retryAll} leaves. */
    Map<String, Long> countUnretried() {
        String query = "select reason, events from " + sql.qualify("consumer_health") + " where consumer = ? and reason <> 'failed'";
        return transactions.queryInPlain(() -> sql.jdbc().query(query, (row, number) -> Map.entry(row.getString(1), row.getLong(2)), sql.name()))
                .stream().collect(Collectors.toMap(Map.Entry::getKey, Map.Entry::getValue));
    }

    /** Locks an event, and returns its state. That of an unknown event is empty. */
    private String lockState(UUID id) {
        Assert.notNull(id, "The id is null");
        String query = "select coalesce(resolution, reason) from " + sql.qualify("parked_events") + " where consumer = ? and event_id = ? for update";
        return sql.jdbc().queryForList(query, String.class, sql.name(), id).stream().findFirst().orElse("");
    }

    private static Event toEvent(ResultSet row, int number) throws SQLException {
        OffsetDateTime next = row.getObject("next_attempt_at", OffsetDateTime.class);
        return new Event(row.getObject("event_id", UUID.class), row.getString("event_type"), row.getString("aggregate_type"), row.getString("aggregate_id"),
                row.getObject("aggregate_version", Long.class), row.getString("tenant_id"), row.getString("reason"), row.getString("error"),
                row.getInt("attempts"), row.getObject("parked_at", OffsetDateTime.class).toInstant(), next == null ? null : next.toInstant());
    }
}
