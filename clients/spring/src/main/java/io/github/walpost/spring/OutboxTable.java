package io.github.walpost.spring;

import java.nio.ByteBuffer;
import java.nio.charset.CharacterCodingException;
import java.nio.charset.StandardCharsets;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Types;
import java.time.OffsetDateTime;
import java.time.ZoneOffset;
import java.util.Arrays;
import java.util.Collections;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.UUID;
import java.util.stream.Collectors;
import org.jspecify.annotations.Nullable;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.core.RowCallbackHandler;
import org.springframework.jdbc.core.SqlParameterValue;
import org.springframework.util.Assert;
import tools.jackson.core.type.TypeReference;
import tools.jackson.databind.json.JsonMapper;

/**
 * The outbox table, with walpost's columns or with Debezium's.
 *
 * @param name the quoted name
 * @param columns the table's column for each of walpost's that it has
 * @param binary whether the payload's type is bytea
 */
record OutboxTable(JdbcTemplate jdbc, String name, Map<String, String> columns, boolean binary) {
    private static final List<String> WALPOST = List.of("event_id", "aggregate_type", "aggregate_id", "aggregate_version", "event_type",
            "schema_version", "payload", "occurred_at", "tenant_id", "traceparent", "tracestate", "headers");
    private static final Map<String, String> DEBEZIUM = Map.of(
            "event_id", "id", "aggregate_type", "aggregatetype", "aggregate_id", "aggregateid", "event_type", "type", "payload", "payload");

    /** Reads the columns of a table, whose name may follow its schema and a dot. */
    static OutboxTable inspect(JdbcTemplate jdbc, String table) {
        String[] parts = table.split("\\.", 2);
        String name = Arrays.stream(parts).map(Database::quote).collect(Collectors.joining("."));
        Map<String, Boolean> isBinary = new HashMap<>();
        jdbc.query("select attname, atttypid = 'bytea'::regtype from pg_attribute where attrelid = to_regclass(?)",
                (RowCallbackHandler) row -> isBinary.put(row.getString(1), row.getBoolean(2)), name);
        Assert.state(!isBinary.isEmpty(), () -> explainMissing(jdbc, name, parts[parts.length - 1]));
        boolean debezium = !isBinary.containsKey("aggregate_type") && isBinary.keySet().containsAll(DEBEZIUM.values());
        Map<String, String> columns = new LinkedHashMap<>();
        WALPOST.forEach(column -> columns.put(column, debezium ? DEBEZIUM.getOrDefault(column, column) : column));
        if (debezium) {
            columns.values().retainAll(isBinary.keySet());
        }
        List<String> missing = columns.values().stream().filter(column -> !isBinary.containsKey(column)).toList();
        Assert.state(missing.isEmpty(), () -> "The table " + name + " lacks walpost's columns " + missing
                + ", and is not Debezium's outbox table either, which has id, aggregatetype, aggregateid, type and payload");
        return new OutboxTable(jdbc, name, columns, isBinary.get("payload"));
    }

    private static String explainMissing(JdbcTemplate jdbc, String name, String table) {
        List<String> schemas = jdbc.queryForList("select schemaname from pg_tables where tablename = ? order by 1", String.class, table);
        return "The outbox table " + name + " was not found. " + (schemas.isEmpty()
                ? "Add classpath:walpost/flyway/outbox to spring.flyway.locations, or include walpost/liquibase/outbox.yaml in the Liquibase changelog"
                : "It exists in the schema " + String.join(", ", schemas) + ": set walpost.outbox.table=" + schemas.get(0) + "." + table);
    }

    /** Returns an event's values for {@link #insert}, or refuses an event for which the table lacks a column. */
    Object[] toRow(OutboxEvent event, byte[] payload, Map<String, String> trace) {
        requireColumn("aggregate_version", event.version() != null);
        requireColumn("schema_version", event.schemaVersion() != 1);
        requireColumn("tenant_id", event.tenantId() != null);
        requireColumn("headers", !event.headers().isEmpty());
        return columns.keySet().stream().map(column -> switch (column) {
            case "event_id" -> untyped(event.id().toString());
            case "aggregate_type" -> untyped(event.aggregateType());
            case "aggregate_id" -> untyped(event.aggregateId());
            case "aggregate_version" -> new SqlParameterValue(Types.BIGINT, event.version());
            case "event_type" -> untyped(event.type());
            case "schema_version" -> event.schemaVersion();
            case "payload" -> binary ? payload : untyped(toText(payload));
            case "occurred_at" -> event.occurredAt().atOffset(ZoneOffset.UTC);
            case "tenant_id" -> untyped(event.tenantId());
            case "headers" -> untyped(event.headers().isEmpty() ? null : JsonMapper.shared().writeValueAsString(event.headers()));
            default -> untyped(trace.get(column));
        }).toArray();
    }

    private void requireColumn(String column, boolean needed) {
        Assert.isTrue(!needed || columns.containsKey(column), () -> "The table " + name + " has no column " + column + ", which this event needs");
    }

    /** Returns a parameter that PostgreSQL converts to its column's type. */
    private static SqlParameterValue untyped(@Nullable String text) {
        return new SqlParameterValue(Types.OTHER, text);
    }

    private static String toText(byte[] payload) {
        try {
            return StandardCharsets.UTF_8.newDecoder().decode(ByteBuffer.wrap(payload)).toString();
        } catch (CharacterCodingException e) {
            throw new IllegalArgumentException("The payload is not UTF-8, so the outbox needs a bytea column for it", e);
        }
    }

    /** Inserts rows in their order. */
    void insert(List<Object[]> rows) {
        if (rows.size() == 1) { // the error of a batch would quote the payload
            jdbc.update(insertSql(), rows.get(0));
        } else {
            jdbc.batchUpdate(insertSql(), rows);
        }
    }

    /** Inserts a row that this transaction has inserted before, in case a rollback to a savepoint has removed it. */
    void insertAgain(Object[] row) {
        jdbc.update(insertSql() + " on conflict do nothing", row);
    }

    private String insertSql() {
        return "insert into " + name + " (" + String.join(", ", columns.values()) + ") values ("
                + String.join(", ", Collections.nCopies(columns.size(), "?")) + ")";
    }

    /** Returns all events. Debezium's table has no sequence, so its rows are ordered by transaction and statement. */
    List<OutboxEvent> selectAll() {
        String list = WALPOST.stream().map(column -> columns.getOrDefault(column, switch (column) {
            case "aggregate_version" -> "null::bigint";
            case "schema_version" -> "1";
            case "occurred_at" -> "now()";
            default -> "null";
        }) + " as " + column).collect(Collectors.joining(", "));
        String order = columns.containsValue("event_id") ? "seq" : "age(xmin) desc, cmin::text::bigint";
        return jdbc.query("select " + list + " from " + name + " order by " + order, (row, number) -> toEvent(row));
    }

    private static OutboxEvent toEvent(ResultSet row) throws SQLException {
        String headers = Objects.requireNonNullElse(row.getString("headers"), "");
        byte[] payload = Objects.requireNonNullElse(row.getBytes("payload"), "null".getBytes(StandardCharsets.UTF_8));
        return new OutboxEvent(UUID.fromString(row.getString("event_id")), row.getString("aggregate_type"), row.getString("aggregate_id"),
                row.getString("event_type"), payload, row.getObject("aggregate_version", Long.class), row.getInt("schema_version"),
                row.getObject("occurred_at", OffsetDateTime.class).toInstant(), row.getString("tenant_id"),
                headers.startsWith("{") ? JsonMapper.shared().readValue(headers, new TypeReference<Map<String, String>>() {}) : Map.of());
    }

    void deleteAll() {
        jdbc.update("delete from " + name);
    }
}
