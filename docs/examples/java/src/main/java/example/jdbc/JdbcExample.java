package example.jdbc;

import com.zaxxer.hikari.HikariDataSource;
import example.Deposit;
import java.net.URI;
import java.security.SecureRandom;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import javax.sql.DataSource;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** Writes and consumes events with plain JDBC and kafka-clients. */
public final class JdbcExample {
    private static volatile boolean running = true;

    public static void main(String[] args) throws Exception {
        try (HikariDataSource pool = connect(URI.create(System.getenv("DATABASE_URL")))) {
            switch (args.length == 0 ? "" : args[0]) {
                case "write" -> write(pool, Integer.parseInt(args[1]), Integer.parseInt(args[2]));
                case "consume" -> consume(pool);
                default -> throw new IllegalArgumentException("usage: write N START | consume");
            }
        }
    }

    // ---- the writer

    private static void write(DataSource pool, int n, int start) throws SQLException {
        try (Connection db = pool.getConnection()) { // without autocommit
            for (int i = start; i < start + n; i++) {
                deposit(db, "acct-" + i % 7, i);
                if (i % 10 == 9) {
                    db.rollback(); // takes the event along
                } else {
                    db.commit();
                }
            }
        }
    }

    /** Changes the account and writes the event, in the transaction that db is in. */
    private static void deposit(Connection db, String account, int i) throws SQLException {
        // The aggregate first: the update locks its row, and its new version is the event's.
        long version;
        try (PreparedStatement update = db.prepareStatement(
                "update account set balance = balance + 1, version = version + 1 where id = ? returning version")) {
            update.setString(1, account);
            ResultSet row = update.executeQuery();
            row.next();
            version = row.getLong(1);
        }
        // The event last, on the same connection.
        try (PreparedStatement insert = db.prepareStatement("message".equals(System.getenv("OUTBOX")) ? AS_MESSAGE : AS_ROW)) {
            insert.setObject(1, uuid7());
            insert.setString(2, account);
            insert.setLong(3, version);
            insert.setString(4, "{\"amount\": 1, \"n\": " + i + "}");
            insert.execute();
        }
    }

    private static final String AS_ROW = """
            insert into outbox_events
              (event_id, aggregate_type, aggregate_id, aggregate_version, event_type, payload, occurred_at)
            values (?, 'account', ?, ?, 'Deposited', ?::jsonb, now())""";

    /** The same event without a table, for walpost run --source message. */
    private static final String AS_MESSAGE = """
            select pg_logical_emit_message(true, 'outbox', jsonb_build_object(
              'event_id', ?::uuid, 'aggregate_type', 'account', 'aggregate_id', ?::text, 'aggregate_version', ?::bigint,
              'event_type', 'Deposited', 'payload', ?::jsonb, 'occurred_at', now())::text)""";

    private static final SecureRandom RANDOM = new SecureRandom();

    /** A UUID of version 7: the time in milliseconds, then random bits. */
    private static UUID uuid7() {
        long time = System.currentTimeMillis() << 16 | 0x7000 | RANDOM.nextInt(0x1000);
        long random = RANDOM.nextLong() & 0x3fff_ffff_ffff_ffffL | 0x8000_0000_0000_0000L;
        return new UUID(time, random);
    }

    // ---- the consumer

    private static final String NOT_AN_EVENT = "22023"; // a SQLSTATE of receive_record

    private static void consume(DataSource pool) throws InterruptedException, SQLException {
        Thread main = Thread.currentThread();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> { // at SIGTERM
            running = false;
            try {
                main.join();
            } catch (InterruptedException e) {
                // the process ends anyway
            }
        }));
        Map<String, Object> config = Map.of(
                "bootstrap.servers", System.getenv("KAFKA_BROKERS"),
                "group.id", System.getenv("CONSUMER"),
                "auto.offset.reset", "earliest",
                "allow.auto.create.topics", false,
                "enable.auto.commit", false, // or close() commits, also when an Error ends the loop
                "max.poll.records", 1, // so that nothing stands behind a record that comes again
                "key.deserializer", ByteArrayDeserializer.class,
                "value.deserializer", ByteArrayDeserializer.class);
        Inbox inbox = new Inbox(pool, System.getenv("CONSUMER"), JdbcExample::apply);
        ScheduledExecutorService timers = Executors.newScheduledThreadPool(2);
        try (KafkaConsumer<byte[], byte[]> kafka = new KafkaConsumer<>(config)) {
            schedule(timers, 5, inbox::retry);
            schedule(timers, Long.parseLong(System.getenv().getOrDefault("SWEEP_SECONDS", "3600")), inbox::sweep);
            kafka.subscribe(List.of(System.getenv("TOPIC")));
            while (running) {
                for (ConsumerRecord<byte[], byte[]> record : kafka.poll(Duration.ofSeconds(1))) {
                    try {
                        inbox.receive(record);
                        kafka.commitSync(); // of this record: poll gives one
                    } catch (SQLException | RuntimeException e) {
                        if (e instanceof SQLException sql && NOT_AN_EVENT.equals(sql.getSQLState())) {
                            throw sql;
                        }
                        System.err.println("offset " + record.offset() + " is tried again: " + e.getMessage());
                        kafka.seek(new TopicPartition(record.topic(), record.partition()), record.offset());
                        Thread.sleep(1000);
                    }
                }
            }
        } finally {
            timers.shutdown();
        }
    }

    private interface Task {
        void run() throws SQLException;
    }

    /** Repeats a task, also after it has failed. An interval of 0 turns it off. */
    private static void schedule(ScheduledExecutorService timers, long seconds, Task task) {
        if (seconds == 0) {
            return;
        }
        timers.scheduleWithFixedDelay(() -> {
            try {
                task.run();
            } catch (Throwable e) { // the executor would cancel the task silently
                e.printStackTrace();
            }
        }, seconds, seconds, TimeUnit.SECONDS);
    }

    /** The bank's handler. */
    private static void apply(Connection db, ResultSet event) throws SQLException {
        if (!Deposit.matches(event.getString("event_type"))) {
            return;
        }
        try (PreparedStatement upsert = db.prepareStatement(Deposit.UPSERT)) {
            upsert.setString(1, event.getString("aggregate_id"));
            upsert.setLong(2, Deposit.amount(event.getInt("schema_version"), event.getBytes("payload")));
            upsert.executeUpdate();
        }
    }

    // ---- the connections

    /** JDBC wants postgres://user:password@host/db?options in another order. */
    private static HikariDataSource connect(URI uri) {
        String[] user = uri.getUserInfo().split(":", 2);
        HikariDataSource pool = new HikariDataSource();
        pool.setJdbcUrl("jdbc:postgresql://" + uri.getRawAuthority().replaceFirst("^.*@", "") + uri.getRawPath() + "?" + uri.getRawQuery());
        pool.setUsername(user[0]);
        pool.setPassword(user.length > 1 ? user[1] : null);
        pool.setMaximumPoolSize(3); // for records, retries and the sweep
        pool.setAutoCommit(false); // every statement belongs to a transaction that we end
        return pool;
    }
}
