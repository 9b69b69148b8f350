package io.github.walpost.spring;

import java.nio.ByteBuffer;
import java.nio.charset.CharacterCodingException;
import java.nio.charset.StandardCharsets;
import java.sql.Types;
import java.time.ZoneOffset;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.stream.Collectors;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.core.SqlParameterValue;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.util.ClassUtils;
import org.springframework.util.function.SingletonSupplier;
import tools.jackson.databind.json.JsonMapper;

/** Writes events to the outbox table, in the caller's transaction. */
public class Outbox {
    private static final boolean TRACING = ClassUtils.isPresent("io.opentelemetry.api.trace.Span", Outbox.class.getClassLoader());
    private static final String INSERT = """
            insert into %s (event_id, aggregate_type, aggregate_id, aggregate_version, event_type, schema_version,
                            payload, occurred_at, tenant_id, traceparent, tracestate, headers)
            values (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?::jsonb)""";
    private static final String IS_BINARY = "select atttypid = 'bytea'::regtype from pg_attribute where attrelid = ?::regclass and attname = 'payload'";

    private final JdbcTemplate jdbc;
    private final TransactionTemplate transaction;
    private final String table;
    private final JsonMapper json;
    private final SingletonSupplier<Boolean> binary;

    Outbox(Database database, String table, JsonMapper json) {
        this.jdbc = database.jdbc();
        this.transaction = new TransactionTemplate(database.manager());
        this.transaction.setPropagationBehavior(TransactionTemplate.PROPAGATION_MANDATORY);
        this.table = Arrays.stream(table.split("\\.", 2)).map(name -> '"' + name.replace("\"", "\"\"") + '"').collect(Collectors.joining("."));
        this.json = json;
        this.binary = SingletonSupplier.of(() -> jdbc.queryForObject(IS_BINARY, Boolean.class, this.table));
    }

    /** Writes an event without a version, as {@link #emit(OutboxEvent)} does. */
    public UUID emit(String aggregateType, Object aggregateId, String type, Object payload) {
        return emit(OutboxEvent.of(aggregateType, aggregateId, type, payload));
    }

    /**
     * Flushes JPA's changes, writes the event, and returns its id. If the write fails, the transaction can only roll back.
     *
     * @throws IllegalTransactionStateException if no transaction is open on the outbox's database
     */
    public UUID emit(OutboxEvent event) {
        if (!TransactionSynchronizationManager.isSynchronizationActive() || isInAfterCommit()) {
            throw new IllegalTransactionStateException("emit needs an open transaction. Call it in the @Transactional method that changes the aggregate");
        }
        transaction.executeWithoutResult(status -> {
            status.flush(); // locks the aggregate's row before the event is inserted
            Map<String, String> trace = TRACING ? TraceContext.current() : Map.of();
            String headers = event.headers().isEmpty() ? null : JsonMapper.shared().writeValueAsString(event.headers());
            jdbc.update(INSERT.formatted(table), event.id(), event.aggregateType(), event.aggregateId(), event.version(), event.type(),
                    event.schemaVersion(), toColumn(event.encodePayload(json)), event.occurredAt().atOffset(ZoneOffset.UTC), event.tenantId(),
                    trace.get("traceparent"), trace.get("tracestate"), headers);
        });
        return event.id();
    }

    /** Reports whether the caller is an afterCommit callback of the current transaction, which Spring still shows as active. */
    private static boolean isInAfterCommit() {
        List<TransactionSynchronization> callbacks = TransactionSynchronizationManager.getSynchronizations();
        return !callbacks.isEmpty() && StackWalker.getInstance(StackWalker.Option.RETAIN_CLASS_REFERENCE).walk(frames -> frames.anyMatch(
                frame -> frame.getMethodName().equals("afterCommit") && callbacks.stream().anyMatch(frame.getDeclaringClass()::isInstance)));
    }

    private Object toColumn(byte[] payload) {
        if (binary.obtain()) {
            return payload;
        }
        try {
            return new SqlParameterValue(Types.OTHER, StandardCharsets.UTF_8.newDecoder().decode(ByteBuffer.wrap(payload)).toString());
        } catch (CharacterCodingException e) {
            throw new IllegalArgumentException("The payload is not UTF-8, so the outbox needs a bytea column for it", e);
        }
    }

    JdbcTemplate jdbc() {
        return jdbc;
    }

    String table() {
        return table;
    }
}
