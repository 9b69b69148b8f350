package example.jdbc;

import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.Arrays;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.common.header.Header;

/** Applies each event once with plain JDBC. Copy it, and the loop in JdbcExample.consume. */
public record Inbox(DataSource pool, String consumer, Handler handler) {
    /** Applies the event in the current row, within the transaction of db, which it must not commit or roll back. */
    public interface Handler {
        void apply(Connection db, ResultSet event) throws Exception;
    }

    // Set from_beginning to false unless this group will read the first event of each aggregate.
    private static final String RECORD = "?, ?, ?, ?, ?, ?, ?, to_timestamp(nullif(?::bigint, -1) / 1000.0), from_beginning => true";
    // The probe fails if the handler has caught a statement's error, or has violated a deferred constraint.
    // COMMIT would roll back the former without an error, and could not trace the latter to its event.
    private static final String PROBE = "set constraints all immediate; set constraints all deferred";
    // SQLSTATEs that are not the event's fault, such as a deadlock. 25P02 means that the handler has caught an error.
    private static final String OUTAGE = "(?!25P02)(08|25|40|53|55|57|58).*";

    /** Applies or parks a record. Commit its offset only if this returns. */
    public void receive(ConsumerRecord<byte[], byte[]> r) throws SQLException {
        Header[] headers = r.headers().toArray();
        String[] names = Arrays.stream(headers).map(h -> h.key().replace('\0', '\ufffd')).toArray(String[]::new);
        byte[][] values = Arrays.stream(headers).map(Header::value).toArray(byte[][]::new);
        process("select * from receive_record(?, " + RECORD + ")", "select park_record(?, ?, ?, " + RECORD + ")",
                r.topic(), r.partition(), r.offset(), r.key(), r.value(), names, values, r.timestamp());
    }

    /** Retries the parked events that are due. */
    public void retry() throws SQLException {
        while (process("select * from retry_parked(?)", "select park_record(?, ?, ?)")) { }
    }

    /** Forgets old event ids. The interval must exceed the retention of both topic and outbox. */
    public void sweep() throws SQLException {
        try (Connection db = pool.getConnection()) {
            db.setAutoCommit(true);
            prepare(db, "call sweep_consumer(?, interval '30 days')", new Object[] {consumer}).execute();
        }
    }

    /** Applies the query's events in one transaction, and reports whether there were any. */
    private boolean process(String query, String park, Object... record) throws SQLException {
        while (true) { // parking rolls back the other events too, so the query runs again
            try (Connection db = pool.getConnection()) { // closing it rolls back, and closes its statements
                db.setAutoCommit(false);
                ResultSet event = prepare(db, query, new Object[] {consumer}, record).executeQuery();
                boolean found = event.isBeforeFirst();
                try {
                    while (event.next()) {
                        switch (event.getString("outcome")) {
                            case "apply" -> {
                                handler.apply(db, event);
                                db.createStatement().execute(PROBE);
                            }
                            case "duplicate" -> { }
                            default -> System.err.println("event " + event.getString("event_id") + ": " + event.getString("outcome"));
                        }
                    }
                } catch (Exception | Error e) {
                    // A retry has no record. It also backs off after a timeout or an Error, or it would block the other retries.
                    if (record.length > 0 && e instanceof SQLException sql && String.valueOf(sql.getSQLState()).matches(OUTAGE)) {
                        throw sql;
                    }
                    if (record.length > 0 && e instanceof Error fatal) {
                        throw fatal; // the process exits
                    }
                    Object id = event.getObject("event_id");
                    db.rollback();
                    prepare(db, park, new Object[] {consumer, id, e.toString().replace('\0', '\ufffd')}, record).execute();
                    db.commit();
                    System.err.println("event " + id + " is parked: " + e);
                    continue;
                }
                db.commit();
                return found;
            }
        }
    }

    private static PreparedStatement prepare(Connection db, String sql, Object[] first, Object... rest) throws SQLException {
        PreparedStatement statement = db.prepareStatement(sql);
        Object[] values = Stream.concat(Arrays.stream(first), Arrays.stream(rest)).toArray();
        for (int i = 0; i < values.length; i++) {
            statement.setObject(i + 1, values[i]);
        }
        return statement;
    }
}
