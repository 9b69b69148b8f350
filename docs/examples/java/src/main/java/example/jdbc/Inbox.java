package example.jdbc;

import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.Arrays;
import java.util.HashSet;
import java.util.Set;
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

    /** What a handler throws when a service that it calls is down. Its record then waits, and is not parked. */
    public static final class Outage extends RuntimeException {
        private static final long serialVersionUID = 1;

        public Outage(Throwable cause) {
            super(cause);
        }
    }

    /** The failure of one event's handler. */
    private static final class Failure extends Exception {
        private static final long serialVersionUID = 1;
        private final String eventId;

        Failure(String eventId, Throwable cause) {
            super(cause);
            this.eventId = eventId;
        }
    }

    // Set from_beginning to false unless this group will read the first event of each aggregate.
    private static final String RECORD = "?, ?, ?, ?, ?, ?, ?, to_timestamp(nullif(?::bigint, -1) / 1000.0), from_beginning => true";
    // The probe fails if the handler has caught a statement's error, or has violated a deferred constraint.
    // COMMIT would roll back the former without an error, and could not trace the latter to its event.
    private static final String PROBE = "set constraints all immediate; set constraints all deferred";

    /** Applies or parks a record. Commit its offset only if this returns. */
    public void receive(ConsumerRecord<byte[], byte[]> r) throws SQLException {
        Header[] headers = r.headers().toArray();
        String[] names = Arrays.stream(headers).map(h -> h.key().replace('\0', '\ufffd')).toArray(String[]::new);
        byte[][] values = Arrays.stream(headers).map(Header::value).toArray(byte[][]::new);
        process("select * from receive_record(?, " + RECORD + ")", "select park_record(?, ?::uuid, ?, " + RECORD + ")",
                r.topic(), r.partition(), r.offset(), r.key(), r.value(), names, values, r.timestamp());
    }

    /** Retries the parked events that are due. */
    public void retry() throws SQLException {
        while (process("select * from retry_parked(?)", "select park_record(?, ?::uuid, ?)")) { }
    }

    /** Forgets old event ids. The interval must exceed the retention of both topic and outbox. */
    public void sweep() throws SQLException {
        try (Connection db = pool.getConnection()) {
            db.setAutoCommit(true);
            prepare(db, "call sweep_consumer(?, interval '30 days')", new Object[] {consumer}).execute();
        }
    }

    /**
     * Applies the query's events, and reports whether there were any. It parks an event at its second failure,
     * whatever the error, and throws if the database refuses that.
     */
    private boolean process(String query, String park, Object... record) throws SQLException {
        // A retry has no record. It backs off at once, even in an outage, or it would block the other retries.
        boolean isRetry = record.length == 0;
        Set<String> failedOnce = new HashSet<>();
        while (true) { // a failure rolls back the other events too, so the query runs again
            try {
                return attempt(query, record);
            } catch (Failure failure) {
                if (!isRetry && failure.getCause() instanceof Outage outage) {
                    throw outage;
                }
                String why = failure.getCause().toString().replace('\0', '\ufffd');
                if (!isRetry && failedOnce.add(failure.eventId)) {
                    System.err.println("event " + failure.eventId + " is tried again: " + why);
                    continue;
                }
                try (Connection db = pool.getConnection()) { // the handler's connection may be lost
                    db.setAutoCommit(true);
                    prepare(db, park, new Object[] {consumer, failure.eventId, why}, record).execute();
                }
                System.err.println("event " + failure.eventId + " is parked: " + why);
            }
        }
    }

    /** Applies the query's events in one transaction, and reports whether there were any. */
    private boolean attempt(String query, Object[] record) throws SQLException, Failure {
        try (Connection db = pool.getConnection()) { // closing it rolls back, and closes its statements
            db.setAutoCommit(false);
            ResultSet event = prepare(db, query, new Object[] {consumer}, record).executeQuery();
            boolean found = event.isBeforeFirst();
            while (event.next()) {
                String id = event.getString("event_id");
                String outcome = event.getString("outcome");
                if (outcome.equals("apply")) {
                    try {
                        handler.apply(db, event);
                        db.createStatement().execute(PROBE);
                    } catch (Exception | Error e) {
                        throw new Failure(id, e);
                    }
                } else if (!outcome.equals("duplicate")) {
                    System.err.println("event " + id + ": " + outcome);
                }
            }
            db.commit();
            return found;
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
