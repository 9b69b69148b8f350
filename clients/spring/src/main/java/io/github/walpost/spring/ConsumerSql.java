package io.github.walpost.spring;

import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Types;
import java.time.OffsetDateTime;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.UUID;
import java.util.stream.Stream;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.header.Header;
import org.apache.kafka.common.header.Headers;
import org.apache.kafka.common.header.internals.RecordHeaders;
import org.jspecify.annotations.Nullable;
import org.springframework.dao.DataAccessException;
import org.springframework.jdbc.core.ConnectionCallback;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.core.RowMapper;
import org.springframework.jdbc.core.SqlParameterValue;

/** One consumer's calls of the SQL functions, in the caller's transaction. An error that needs an operator is a {@link Fault}. */
record ConsumerSql(JdbcTemplate jdbc, String key, String name, WalpostProperties.Consumer settings) {
    /** The version of the consumer's tables that these calls need. */
    static final int VERSION = 16;

    private static final String OUTDATED = "The consumer's tables are missing or too old. Run walpost/consumer.sql from the starter's jar: add "
            + "classpath:walpost/flyway/consumer to spring.flyway.locations, or include walpost/liquibase/consumer.yaml in the Liquibase changelog";
    private static final Set<String> OUTDATED_STATES = Set.of("42883", "42P01", "42703", "42704", "3F000");
    private static final Set<String> FAULT_STATES = Set.of("22023", "WP002");
    private static final String RECORD = "?, ?, ?, ?, ?, ?, ?, to_timestamp(nullif(?, -1) / 1000.0), ?, ?";
    /** The columns of an event whose record the caller has. */
    private static final String EVENT = "outcome, reason, event_id, aggregate_type, aggregate_id, event_type, aggregate_version, schema_version, "
            + "occurred_at, tenant_id, traceparent, tracestate";
    private static final RowMapper<Boolean> NOTHING = (row, number) -> true;

    /**
     * An event, and what to do with it.
     *
     * @param reason why the event is or was parked
     * @param message null if there is no event
     * @param trace the event's traceparent and tracestate, as far as it has them
     * @param due the parked event that can be applied after this one
     * @param record the event's record, unless the event comes from the parked ones
     */
    record Row(String outcome, @Nullable String reason, @Nullable OutboxMessage message, Map<String, String> trace, @Nullable UUID due,
            @Nullable ConsumerRecord<byte[], byte[]> record) {
        /** The row of a tombstone, or of a retry that has found no event. */
        static final Row NONE = new Row("none", null, null, Map.of(), null, null);

        boolean isToApply() {
            return outcome.equals("apply");
        }
    }

    /** Where a partition starts, the metadata for its commits, and the number of records that the consumer may have missed. */
    record Opening(long offset, String mark, @Nullable String warning, long lost) {}

    /** Returns the name of one of the consumer's functions or tables, as it is written in a statement. */
    String qualify(String object) {
        return settings.schema() == null ? object : Database.quote(settings.schema()) + "." + object;
    }

    void requireTables() {
        requireVersion();
        if (settings.schema() != null && !hasBookmark(qualify("consumer_starts"))) {
            refuseToAbandonTables();
        }
    }

    private boolean hasBookmark(String table) {
        return jdbc.queryForObject("select exists (select from " + table + " where consumer = ?)", Boolean.class, name);
    }

    /** Fails if the consumer has worked with the tables on the search path, whose applied ids and parked events it would leave behind. */
    private void refuseToAbandonTables() {
        List<String> schemas = jdbc.queryForList("select relnamespace::regnamespace::text from pg_class "
                + "where oid = to_regclass('consumer_starts') and oid <> to_regclass(?) and has_table_privilege(oid, 'select')",
                String.class, qualify("consumer_starts"));
        if (!schemas.isEmpty() && hasBookmark("consumer_starts")) {
            throw new Fault(("The consumer %s has its applied ids and parked events in the schema %s, but walpost.consumers.%s.schema names %s, "
                    + "which has none. Remove that setting. Or give up the old tables, after which a redelivered event has its effect again: "
                    + "resolve their parked events, stop all instances, and run: delete from %2$s.consumer_starts where consumer = '%5$s'")
                    .formatted(name, schemas.get(0), key, settings.schema(), name.replace("'", "''")), null);
        }
    }

    private void requireVersion() {
        if (jdbc.queryForObject("select to_regproc(?)::text", String.class, qualify("walpost_version_" + VERSION)) != null) {
            return;
        }
        List<String> others = jdbc.queryForList("select nspname from pg_proc p join pg_namespace n on n.oid = pronamespace "
                + "where proname = 'receive_record' and p.oid is distinct from to_regproc(?) order by 1", String.class, qualify("receive_record"));
        String place = settings.schema() == null ? "on the search path" : "in the schema " + settings.schema();
        throw new Fault(others.isEmpty() ? OUTDATED : "The consumer's tables of version " + VERSION + " are not " + place + ", but the schema "
                + String.join(", ", others) + " has walpost's tables. To use those, set walpost.consumers." + key + ".schema=" + others.get(0)
                + ". In either case, run walpost/consumer.sql from the starter's jar" + explainSchema("SCHEMA"), null);
    }

    String explainTenants() {
        return "All tenants must share the consumer's database. If the search path changes with the tenant, set walpost.consumers." + key
                + ".schema to the tables' schema first";
    }

    private static String explainSchema(String schema) {
        return ". Flyway takes the schema from the consumer's settings, Liquibase from spring.liquibase.parameters.walpost.schema=" + schema
                + ", and psql from set walpost.schema = '" + schema + "'";
    }

    /** Opens a partition, unless another transaction keeps its bookmark locked. */
    Optional<Opening> openPartition(TopicPartition partition, @Nullable OffsetAndMetadata committed, long earliest) {
        return call("*", "try_open_partition(?, ?, ?, ?, ?, ?, ?)",
                (row, number) -> new Opening(row.getLong("start_offset"), row.getString("mark"), row.getString("warning"), row.getLong("lost")), null,
                name, partition.topic(), partition.partition(), committed == null ? -1 : committed.offset(),
                committed == null ? "" : committed.metadata().replace("\0", ""), earliest).stream().findFirst();
    }

    void checkBookmark(TopicPartition partition, long position) {
        call("*", "check_bookmark(?, ?, ?, ?)", NOTHING, null, partition.topic(), partition.partition(), position);
    }

    void storeHandlers(Handlers handlers) {
        call("*", "store_handlers(?, ?, ?::jsonb)", NOTHING, null, name, handlers.types());
    }

    /** Decides on a record. Without a position it keeps no bookmark. */
    Row receiveOne(@Nullable Long position, ConsumerRecord<byte[], byte[]> record, Handlers handlers) {
        Object[] arguments = Stream.of(new Object[] {typed(Types.BIGINT, position)}, toArguments(record), new Object[] {handlers.types()})
                .flatMap(Arrays::stream).toArray();
        return addDue(call(eventColumns(), "receive_one(?, ?, " + RECORD + ", ?::jsonb)", (row, number) -> toRow(row, record), null, arguments));
    }

    /** Releases the next parked event of an event's aggregate, or without an id of any aggregate that is due. */
    Row retryOne(@Nullable UUID event, Handlers handlers) {
        return addDue(call(eventColumns() + ", payload, topic, header_names, header_values", "retry_one(?, ?::uuid, ?::jsonb)",
                (row, number) -> toRow(row, null), null, typed(Types.VARCHAR, Objects.toString(event, null)), handlers.types()));
    }

    /** Decides on consecutive records of a partition, and returns a row for each. */
    List<Row> receiveBatch(long position, List<ConsumerRecord<byte[], byte[]>> records, Handlers handlers) {
        Header[] headers = records.stream().flatMap(record -> Arrays.stream(record.headers().toArray())).toArray(Header[]::new);
        return call(eventColumns(), "receive_batch(?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?::jsonb)", (row, number) -> toRow(row, records.get(number)), null,
                position, records.get(0).topic(), records.get(0).partition(), records.stream().mapToLong(ConsumerRecord::offset).toArray(),
                records.stream().map(ConsumerRecord::key).toArray(byte[][]::new), records.stream().map(ConsumerRecord::value).toArray(byte[][]::new),
                records.stream().mapToInt(record -> record.headers().toArray().length).toArray(), toNames(headers), toValues(headers),
                records.stream().mapToLong(ConsumerRecord::timestamp).toArray(), typed(Types.BOOLEAN, settings.fromBeginning()), settings.anyId(),
                handlers.types());
    }

    void parkRecord(UUID event, String why, @Nullable ConsumerRecord<byte[], byte[]> record) {
        call("*", record == null ? "park_record(?, ?, ?)" : "park_record(?, ?, ?, " + RECORD + ")", NOTHING, record, event, toText(why));
    }

    /** Makes one event due, or without an id all failed events, and returns their number. */
    long retryEvents(@Nullable UUID event) {
        return call("*", "retry_events(?, ?::uuid)", (row, number) -> row.getLong(1), null, event).get(0);
    }

    void skipEvent(UUID event, String why) {
        call("*", "skip_event(?, ?, ?)", NOTHING, null, event, toText(why));
    }

    void resetConsumer() {
        call("*", "reset_consumer(?)", NOTHING, null);
    }

    /** Calls sweep_consumer, which commits as it goes, so the caller must have no transaction. */
    void sweep() {
        jdbc.execute((ConnectionCallback<Boolean>) connection -> {
            boolean before = connection.getAutoCommit();
            connection.setAutoCommit(true);
            try (var statement = connection.prepareStatement("call " + qualify("sweep_consumer(?, ?::interval)"))) {
                statement.setString(1, name);
                statement.setString(2, String.valueOf(settings.sweepKeep()));
                return statement.execute();
            } finally {
                connection.setAutoCommit(before);
            }
        });
    }

    /** Returns the columns of an event, and one that forbids the commit if an event is to be applied. Its subquery runs at most once. */
    private String eventColumns() {
        return EVENT + ", case outcome when 'apply' then (select " + qualify("walpost_forbid_commit()") + ") end";
    }

    /** Calls a function with the consumer's name, the arguments, and the record if there is one. */
    private <T> List<T> call(String columns, String function, RowMapper<T> mapper, @Nullable ConsumerRecord<byte[], byte[]> record,
            @Nullable Object... arguments) {
        Object[] all = Stream.of(new Object[] {name}, arguments, toArguments(record)).flatMap(Arrays::stream).toArray();
        try {
            return jdbc.query("select " + columns + " from " + qualify(function), mapper, all);
        } catch (DataAccessException e) {
            if (e.getCause() instanceof SQLException cause && cause.getSQLState() != null) {
                if (OUTDATED_STATES.contains(cause.getSQLState())) {
                    throw new Fault(Fault.describe(e) + "\n  " + OUTDATED + (settings.schema() != null ? explainSchema(settings.schema())
                            : ". " + explainTenants()), e);
                }
                if (FAULT_STATES.contains(cause.getSQLState())) {
                    throw new Fault(withProperties(Fault.describe(e)), e);
                }
            }
            throw e;
        }
    }

    /** Adds the property of each SQL parameter that the message tells the operator to set. */
    private String withProperties(String message) {
        return Stream.of("from_beginning", "any_id").filter(parameter -> message.contains(" " + parameter + " "))
                .map(parameter -> "\n  The property for " + parameter + " is walpost.consumers." + key + "." + parameter.replace('_', '-'))
                .reduce(message, String::concat);
    }

    private Object[] toArguments(@Nullable ConsumerRecord<byte[], byte[]> record) {
        if (record == null) {
            return new Object[0];
        }
        Header[] headers = record.headers().toArray();
        return new Object[] {record.topic(), record.partition(), record.offset(), typed(Types.BINARY, record.key()), typed(Types.BINARY, record.value()),
            toNames(headers), toValues(headers), record.timestamp(), typed(Types.BOOLEAN, settings.fromBeginning()), settings.anyId()};
    }

    /** Gives a type to an argument that may be null. After an untyped null, the driver spends an extra round trip on each call. */
    private static SqlParameterValue typed(int type, @Nullable Object value) {
        return new SqlParameterValue(type, value);
    }

    private static String[] toNames(Header[] headers) {
        return Arrays.stream(headers).map(header -> toText(header.key())).toArray(String[]::new);
    }

    private static byte[][] toValues(Header[] headers) {
        return Arrays.stream(headers).map(Header::value).toArray(byte[][]::new);
    }

    private static String toText(String text) {
        return text.replace('\0', '\ufffd'); // PostgreSQL's text cannot hold a NUL
    }

    /** Combines an event's row with the row of its successor, which follows if that is due. */
    private static Row addDue(List<Row> rows) {
        Row first = rows.isEmpty() ? Row.NONE : rows.get(0);
        return rows.size() < 2 ? first : new Row(first.outcome(), first.reason(), first.message(), first.trace(), rows.get(1).due(), first.record());
    }

    /** Reads a row. The value, the topic and the headers come from the record if there is one. */
    private static Row toRow(ResultSet row, @Nullable ConsumerRecord<byte[], byte[]> record) throws SQLException {
        String outcome = row.getString("outcome");
        UUID id = row.getObject("event_id", UUID.class);
        if (outcome.equals("tombstone")) {
            return Row.NONE;
        }
        if (outcome.equals("due")) {
            return new Row(outcome, null, null, Map.of(), id, null);
        }
        Map<String, String> trace = new HashMap<>();
        for (String field : List.of("traceparent", "tracestate")) {
            Optional.ofNullable(row.getString(field)).ifPresent(value -> trace.put(field, value));
        }
        OffsetDateTime occurredAt = row.getObject("occurred_at", OffsetDateTime.class);
        // A listener gets copies, so that it cannot change the record of the next attempt.
        byte[] payload = record == null ? row.getBytes("payload") : record.value() == null ? null : record.value().clone();
        Headers headers = record == null ? readHeaders(row) : new RecordHeaders(record.headers().toArray());
        OutboxMessage message = new OutboxMessage(id, row.getString("aggregate_type"), row.getString("aggregate_id"), row.getString("event_type"),
                payload, row.getObject("aggregate_version", Long.class), row.getInt("schema_version"), occurredAt == null ? null : occurredAt.toInstant(),
                row.getString("tenant_id"), record == null ? row.getString("topic") : record.topic(), headers);
        return new Row(outcome, row.getString("reason"), message, trace, null, record);
    }

    private static Headers readHeaders(ResultSet row) throws SQLException {
        String[] names = (String[]) row.getArray("header_names").getArray();
        Object[] values = (Object[]) row.getArray("header_values").getArray();
        Headers headers = new RecordHeaders();
        for (int i = 0; i < names.length; i++) {
            headers.add(names[i], (byte[]) values[i]);
        }
        return headers;
    }
}
