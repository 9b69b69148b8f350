package io.github.walpost.spring;

import java.sql.ResultSet;
import java.sql.SQLException;
import java.time.OffsetDateTime;
import java.util.Arrays;
import java.util.List;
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

/** One consumer's calls of the SQL functions, in the caller's transaction. An error that needs an operator is a {@link Fault}. */
record ConsumerSql(JdbcTemplate jdbc, String key, String name, WalpostProperties.Consumer settings) {
    /** The version of the consumer's tables that these calls need. */
    static final int VERSION = 14;

    private static final String OUTDATED = "The consumer's tables are missing or too old. Run walpost/consumer.sql from the starter's jar: add "
            + "classpath:walpost/flyway/consumer to spring.flyway.locations, or include walpost/liquibase/consumer.yaml in the Liquibase changelog";
    private static final Set<String> OUTDATED_STATES = Set.of("42883", "42P01", "42703");
    private static final Set<String> FAULT_STATES = Set.of("22023", "0A000", "WP002");
    private static final String RECORD = "?, ?, ?, ?::bytea, ?::bytea, ?, ?, to_timestamp(nullif(?::bigint, -1) / 1000.0), ?::boolean, ?";
    private static final RowMapper<Boolean> NOTHING = (row, number) -> true;

    /** An event, and what to do with it. */
    record Row(String outcome, OutboxMessage message) {}

    /** Where a partition starts, and the metadata for its commits. */
    record Opening(long offset, String mark, @Nullable String warning) {}

    void requireVersion() {
        if (jdbc.queryForObject("select to_regproc(?)::text", String.class, "walpost_version_" + VERSION) == null) {
            throw new Fault(OUTDATED, null);
        }
    }

    Opening openPartition(TopicPartition partition, @Nullable OffsetAndMetadata committed, long earliest) {
        return call("open_partition(?, ?, ?, ?, ?, ?, ?)",
                (row, number) -> new Opening(row.getLong("start_offset"), row.getString("mark"), row.getString("warning")), null,
                name, partition.topic(), partition.partition(), committed == null ? -1 : committed.offset(),
                committed == null ? "" : committed.metadata().replace("\0", ""), earliest).get(0);
    }

    void checkBookmark(TopicPartition partition, long position) {
        call("check_bookmark(?, ?, ?, ?)", NOTHING, null, partition.topic(), partition.partition(), position);
    }

    List<Row> receiveNext(long position, ConsumerRecord<byte[], byte[]> record) {
        return call("receive_next(?, ?, " + RECORD + ")", ConsumerSql::toRow, record, position);
    }

    List<Row> receiveRecord(ConsumerRecord<byte[], byte[]> record) {
        return call("receive_record(?, " + RECORD + ")", ConsumerSql::toRow, record);
    }

    List<Row> retryParked() {
        return call("retry_parked(?)", ConsumerSql::toRow, null);
    }

    void parkRecord(UUID event, String why, @Nullable ConsumerRecord<byte[], byte[]> record) {
        call(record == null ? "park_record(?, ?, ?)" : "park_record(?, ?, ?, " + RECORD + ")", NOTHING, record, event, toText(why));
    }

    void resetConsumer() {
        call("reset_consumer(?)", NOTHING, null);
    }

    /** Fails if a handler has caught a statement's error, or has violated a deferred constraint. */
    void probe() {
        jdbc.execute("set constraints all immediate; set constraints all deferred");
    }

    /** Calls sweep_consumer, which commits as it goes, so the caller must have no transaction. */
    void sweep() {
        jdbc.execute((ConnectionCallback<Boolean>) connection -> {
            boolean before = connection.getAutoCommit();
            connection.setAutoCommit(true);
            try (var statement = connection.prepareStatement("call sweep_consumer(?, ?::interval)")) {
                statement.setString(1, name);
                statement.setString(2, String.valueOf(settings.sweepKeep()));
                return statement.execute();
            } finally {
                connection.setAutoCommit(before);
            }
        });
    }

    /** Calls a function with the consumer's name, the arguments, and the record if there is one. */
    private <T> List<T> call(String function, RowMapper<T> mapper, @Nullable ConsumerRecord<byte[], byte[]> record, Object... arguments) {
        Object[] all = Stream.of(new Object[] {name}, arguments, toArguments(record)).flatMap(Arrays::stream).toArray();
        try {
            return jdbc.query("select * from " + function, mapper, all);
        } catch (DataAccessException e) {
            if (e.getCause() instanceof SQLException cause && cause.getSQLState() != null) {
                if (OUTDATED_STATES.contains(cause.getSQLState())) {
                    throw new Fault(OUTDATED, e);
                }
                if (FAULT_STATES.contains(cause.getSQLState())) {
                    throw new Fault(withProperties(cause.getMessage()), e); // the driver's message includes the hint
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
        String[] names = Arrays.stream(headers).map(header -> toText(header.key())).toArray(String[]::new);
        byte[][] values = Arrays.stream(headers).map(Header::value).toArray(byte[][]::new);
        return new Object[] {record.topic(), record.partition(), record.offset(), record.key(), record.value(), names, values,
            record.timestamp(), settings.fromBeginning(), settings.anyId()};
    }

    private static String toText(String text) {
        return text.replace('\0', '\ufffd'); // PostgreSQL's text cannot hold a NUL
    }

    private static Row toRow(ResultSet row, int number) throws SQLException {
        String[] names = (String[]) row.getArray("header_names").getArray();
        Object[] values = (Object[]) row.getArray("header_values").getArray();
        Headers headers = new RecordHeaders();
        for (int i = 0; i < names.length; i++) {
            headers.add(names[i], (byte[]) values[i]);
        }
        OffsetDateTime occurredAt = row.getObject("occurred_at", OffsetDateTime.class);
        return new Row(row.getString("outcome"), new OutboxMessage(row.getObject("event_id", UUID.class), row.getString("aggregate_type"),
                row.getString("aggregate_id"), row.getString("event_type"), row.getBytes("payload"), row.getObject("aggregate_version", Long.class),
                row.getInt("schema_version"), occurredAt == null ? null : occurredAt.toInstant(), row.getString("tenant_id"),
                row.getString("topic"), headers));
    }
}
