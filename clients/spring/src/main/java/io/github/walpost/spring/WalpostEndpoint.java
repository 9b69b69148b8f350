package io.github.walpost.spring;

import java.sql.SQLException;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.TreeMap;
import java.util.UUID;
import java.util.function.Function;
import org.jspecify.annotations.Nullable;
import org.springframework.boot.actuate.endpoint.Access;
import org.springframework.boot.actuate.endpoint.InvalidEndpointRequestException;
import org.springframework.boot.actuate.endpoint.annotation.DeleteOperation;
import org.springframework.boot.actuate.endpoint.annotation.Endpoint;
import org.springframework.boot.actuate.endpoint.annotation.ReadOperation;
import org.springframework.boot.actuate.endpoint.annotation.Selector;
import org.springframework.boot.actuate.endpoint.annotation.WriteOperation;
import org.springframework.dao.DataAccessException;

/** The Actuator endpoint for the consumers' {@link ParkedEvents}. Nobody has access to it by default. */
@Endpoint(id = "walpost", defaultAccess = Access.NONE)
public class WalpostEndpoint {
    private static final int DEFAULT_LIMIT = 100;
    /** The SQLSTATEs for an event that is not parked, and for one that is not its aggregate's next. */
    private static final Set<String> REFUSALS = Set.of("P0002", "55000");

    private final OutboxConsumers consumers;

    WalpostEndpoint(OutboxConsumers consumers) {
        this.consumers = consumers;
    }

    /** Returns the parked events by consumer. */
    @ReadOperation
    public Map<String, List<ParkedEvents.Event>> list(@Nullable Integer limit) {
        Map<String, List<ParkedEvents.Event>> events = new TreeMap<>();
        for (String consumer : consumers.statuses().keySet()) {
            events.put(consumer, call(consumer, parked -> parked.list(Objects.requireNonNullElse(limit, DEFAULT_LIMIT))));
        }
        return events;
    }

    @WriteOperation
    public Map<String, Long> retryAll(@Selector String consumer) {
        return Map.of("due", call(consumer, ParkedEvents::retryAll));
    }

    @WriteOperation
    public Map<String, Long> retry(@Selector String consumer, @Selector UUID id) {
        return Map.of("due", call(consumer, parked -> parked.retry(id) ? 1L : 0L));
    }

    @DeleteOperation
    public Map<String, UUID> skip(@Selector String consumer, @Selector UUID id, String why) {
        return call(consumer, parked -> {
            parked.skip(id, why);
            return Map.of("skipped", id);
        });
    }

    /** Runs an operation, and reports the caller's mistakes as an invalid request. */
    private <T> T call(String consumer, Function<ParkedEvents, T> operation) {
        try {
            return operation.apply(consumers.parkedEvents(consumer));
        } catch (IllegalArgumentException | IllegalStateException e) {
            throw new InvalidEndpointRequestException(e.getMessage(), e.getMessage(), e);
        } catch (DataAccessException e) {
            if (e.getCause() instanceof SQLException cause && REFUSALS.contains(String.valueOf(cause.getSQLState()))) {
                throw new InvalidEndpointRequestException(Fault.describe(e), Fault.describe(e), e);
            }
            throw e;
        }
    }
}
