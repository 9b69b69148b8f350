package example.spring;

import java.sql.SQLException;
import java.util.Arrays;
import java.util.Map;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.common.header.Header;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.context.event.EventListener;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.event.ConsumerStoppedEvent;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.transaction.CannotCreateTransactionException;
import org.springframework.transaction.TransactionSystemException;
import org.springframework.transaction.support.TransactionTemplate;

/** A listener that applies each event once. Copy it, with inbox.properties and the beans of SpringKafkaExample. */
public record Inbox(JdbcClient jdbc, TransactionTemplate transaction, String consumer, Handler handler) {
    /** Applies one row of receive_record within the current transaction. With JPA, it must end with flush(). */
    public interface Handler {
        void apply(Map<String, Object> event);
    }

    private static final Logger LOG = LoggerFactory.getLogger(Inbox.class);
    // Set from_beginning to false unless this group will read the first event of each aggregate.
    private static final String RECORD = "?, ?, ?, ?, ?, ?, ?, to_timestamp(nullif(?::bigint, -1) / 1000.0), from_beginning => true";
    // The probe fails if the handler has caught a statement's error, or has violated a deferred constraint.
    // COMMIT would roll back the former without an error, and could not trace the latter to its event.
    private static final String PROBE = "set constraints all immediate; set constraints all deferred";
    // SQLSTATEs that are not the event's fault, such as a deadlock. 25P02 means that the handler has caught an error.
    private static final String OUTAGE = "(?!25P02)(08|25|40|53|55|57|58).*";
    private static final String NOT_AN_EVENT = "22023";

    /** Applies or parks a record. After an exception, the error handler delivers it again. */
    @KafkaListener(topics = "${inbox.topic}")
    public void receive(ConsumerRecord<byte[], byte[]> r) {
        Header[] headers = r.headers().toArray();
        String[] names = Arrays.stream(headers).map(h -> h.key().replace('\0', '\ufffd')).toArray(String[]::new);
        byte[][] values = Arrays.stream(headers).map(Header::value).toArray(byte[][]::new);
        try {
            process("select * from receive_record(?, " + RECORD + ")", "select park_record(?, ?, ?, " + RECORD + ")",
                    r.topic(), r.partition(), r.offset(), r.key(), r.value(), names, values, r.timestamp());
        } catch (RuntimeException e) {
            LOG.error("{}/{} offset {} is not applied: {}", r.topic(), r.partition(), r.offset(), e.getMessage());
            if (sqlState(e).equals(NOT_AN_EVENT)) {
                exit();
            }
            throw e;
        }
    }

    /** Exits if Spring Kafka gives up on a listener. The process would otherwise live on and consume nothing. */
    @EventListener
    public void onStopped(ConsumerStoppedEvent event) {
        if (event.getReason() != ConsumerStoppedEvent.Reason.NORMAL) {
            LOG.error("the listener has stopped: {}", event.getReason());
            exit();
        }
    }

    /** Retries the parked events that are due. */
    @Scheduled(fixedDelay = 5000)
    public void retry() {
        while (process("select * from retry_parked(?)", "select park_record(?, ?, ?)")) { }
    }

    /** Forgets old event ids. The interval must exceed the retention of both topic and outbox. */
    public void sweep() {
        jdbc.sql("call sweep_consumer(?, interval '30 days')").param(consumer).update(); // needs autocommit
    }

    /** Applies the query's events in one transaction, and reports whether there were any. */
    private boolean process(String query, String park, Object... record) {
        while (true) { // parking rolls back the other events too, so the query runs again
            var inHandler = new AtomicReference<>();
            try {
                return transaction.execute(status -> {
                    var events = jdbc.sql(query).param(consumer).params(record).query().listOfRows();
                    for (var event : events) {
                        if (event.get("outcome").equals("apply")) {
                            inHandler.set(event.get("event_id"));
                            handler.apply(event);
                            jdbc.sql(PROBE).update();
                            if (status.isRollbackOnly()) { // as after a caught exception of a @Transactional method
                                throw new IllegalStateException("the handler marked the transaction rollback-only");
                            }
                            inHandler.set(null);
                        } else if (!event.get("outcome").equals("duplicate")) {
                            LOG.warn("event {}: {}", event.get("event_id"), event.get("outcome"));
                        }
                    }
                    return !events.isEmpty();
                });
            } catch (RuntimeException | Error e) {
                // A retry has no record. It also backs off after a timeout, or it would block the other retries.
                if (inHandler.get() == null || (record.length > 0 && isOutage(e))) {
                    throw e;
                }
                var parking = jdbc.sql(park).params(consumer, inHandler.get(), e.toString().replace('\0', '\ufffd')).params(record);
                transaction.execute(status -> parking.query().listOfRows());
                LOG.error("event {} is parked", inHandler.get(), e);
            }
        }
    }

    private static void exit() {
        new Thread(() -> System.exit(1)).start(); // the shutdown waits for the listener's thread
    }

    /** Reports whether the database failed. After a lost connection, the rollback's exception replaces the handler's. */
    private static boolean isOutage(Throwable e) {
        return e instanceof TransactionSystemException || e instanceof CannotCreateTransactionException
                || sqlState(e).matches(OUTAGE);
    }

    private static String sqlState(Throwable e) {
        if (e instanceof SQLException sql) {
            return String.valueOf(sql.getSQLState());
        }
        return e.getCause() == null ? "" : sqlState(e.getCause());
    }
}
