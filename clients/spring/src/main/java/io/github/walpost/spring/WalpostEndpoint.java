package io.github.walpost.spring;

import java.sql.SQLException;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.TreeMap;
import java.util.UUID;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;
import org.springframework.boot.actuate.endpoint.Access;
import org.springframework.boot.actuate.endpoint.annotation.DeleteOperation;
import org.springframework.boot.actuate.endpoint.annotation.Endpoint;
import org.springframework.boot.actuate.endpoint.annotation.ReadOperation;
import org.springframework.boot.actuate.endpoint.annotation.Selector;
import org.springframework.boot.actuate.endpoint.annotation.WriteOperation;
import org.springframework.boot.actuate.endpoint.web.WebEndpointResponse;
import org.springframework.dao.DataAccessException;
import org.springframework.util.Assert;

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
    public WebEndpointResponse<Map<String, ?>> list(@Nullable Integer limit) {
        return respond(() -> {
            Map<String, List<ParkedEvents.Event>> events = new TreeMap<>();
            for (String consumer : consumers.statuses().keySet()) {
                events.put(consumer, consumers.parkedEvents(consumer).list(Objects.requireNonNullElse(limit, DEFAULT_LIMIT)));
            }
            return events;
        });
    }

    /** Makes the failed events due, and counts those that it leaves by their reason. */
    @WriteOperation
    public WebEndpointResponse<Map<String, ?>> retryAll(@Selector String consumer) {
        return respond(() -> {
            ParkedEvents events = consumers.parkedEvents(consumer);
            return Map.of("left", events.countUnretried(), "due", events.retryAll());
        });
    }

    @WriteOperation
    public WebEndpointResponse<Map<String, ?>> retry(@Selector String consumer, @Selector UUID id) {
        return respond(() -> retryOne(consumers.parkedEvents(consumer), id, false));
    }

    /** Retries an event whose path ends in /force. With a parameter instead, every retry would need a JSON body. */
    @WriteOperation
    public WebEndpointResponse<Map<String, ?>> force(@Selector String consumer, @Selector UUID id, @Selector String action) {
        return respond(() -> {
            Assert.isTrue(action.equals("force"), "Only /force may follow the event's id");
            return retryOne(consumers.parkedEvents(consumer), id, true);
        });
    }

    private static Map<String, ?> retryOne(ParkedEvents events, UUID id, boolean force) {
        return events.retry(id, force) ? Map.of("due", 1L) : Map.of("due", 0L, "state", events.state(id));
    }

    @DeleteOperation
    public WebEndpointResponse<Map<String, ?>> skip(@Selector String consumer, @Selector UUID id, String why) {
        return respond(() -> {
            consumers.parkedEvents(consumer).skip(id, why);
            return Map.of("skipped", id);
        });
    }

    /** Runs an operation, and explains the caller's mistakes in the body. By default, Spring Boot hides an exception's message. */
    private static WebEndpointResponse<Map<String, ?>> respond(Supplier<Map<String, ?>> operation) {
        try {
            return new WebEndpointResponse<>(operation.get());
        } catch (IllegalArgumentException | IllegalStateException e) {
            return new WebEndpointResponse<>(Map.of("error", e.getMessage()), WebEndpointResponse.STATUS_BAD_REQUEST);
        } catch (DataAccessException e) {
            if (e.getCause() instanceof SQLException cause && REFUSALS.contains(String.valueOf(cause.getSQLState()))) {
                return new WebEndpointResponse<>(Map.of("error", Fault.describe(e)), WebEndpointResponse.STATUS_BAD_REQUEST);
            }
            throw e;
        }
    }
}
