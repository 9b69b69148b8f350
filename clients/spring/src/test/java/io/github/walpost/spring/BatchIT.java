package io.github.walpost.spring;

import static io.github.walpost.spring.TestService.PATIENCE;
import static io.github.walpost.spring.TestService.awaitRows;
import static io.github.walpost.spring.TestService.placed;
import static io.github.walpost.spring.TestService.select;
import static org.assertj.core.api.Assertions.assertThat;
import static org.awaitility.Awaitility.await;

import jakarta.persistence.Entity;
import jakarta.persistence.EntityManager;
import jakarta.persistence.Id;
import jakarta.persistence.LockModeType;
import jakarta.persistence.Table;
import jakarta.persistence.Version;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.jdbc.core.JdbcTemplate;

/** Checks what shares a transaction. FailureIT checks the batches that fail. */
class BatchIT {
    @Entity(name = "Tally")
    @Table(name = "tally")
    static class Tally {
        @Id
        String id;
        long paid;
        long events;
    }

    /** Mixes changes of an entity with an update query, so that a stale entity would lose a payment. */
    static class Tallies {
        @Autowired
        private EntityManager entities;

        @OutboxListener("OrderPlaced")
        void count(OutboxMessage event) {
            if (event.version() == 1) {
                Tally tally = new Tally();
                tally.id = event.aggregateId();
                entities.persist(tally);
            } else if (event.version() % 2 == 0) {
                entities.createQuery("update Tally set paid = paid + 1 where id = :id").setParameter("id", event.aggregateId()).executeUpdate();
            } else {
                entities.find(Tally.class, event.aggregateId()).events++;
            }
        }
    }

    @Test
    void noListenerSeesAnEarlierOnesEntities() throws Exception {
        TestTopic topic = TestTopic.create(1);
        topic.send(0, Stream.concat(IntStream.rangeClosed(1, 201).mapToObj(version -> placed("batched").withVersion(version)),
                Stream.of(5, 4, 3, 2, 1).map(version -> placed("released").withVersion(version))).toList());
        TestService.withJpa().withPropertyValues("test.entity=" + Tally.class.getName(), "walpost.auto-startup=true")
                .withPropertyValues(topic.consumer("batch=20")).withBean(Tallies.class).run(context -> {
            awaitRows(context, "select concat_ws(' ', id, paid, events) from tally", "batched 100 100", "released 2 2");
            assertThat(select(context, "select max(n) from (select count(*) n from processed_events group by xmin::text) sizes")).containsExactly("20");
            assertThat(select(context, "select count(distinct p.xmin::text) from processed_events p join parked_events using (event_id)")).containsExactly("4");
        });
    }

    @Test
    void ignoredRecordsShareATransactionButNotWithAListener() throws Exception {
        TestTopic topic = TestTopic.create(1);
        topic.send(0, IntStream.range(0, 20).mapToObj(number -> OutboxEvent.of("order", number, "Viewed", 1)).toList());
        TestService.withJpa().withPropertyValues("test.entity=" + Tally.class.getName(), "walpost.auto-startup=true")
                .withPropertyValues(topic.consumer()).withBean(Tallies.class).run(context -> {
            awaitRows(context, "select count(*) from processed_events group by xmin::text", "1", "19");
            // These events only seem to be ignored, because their aggregate type has the name of an ignored type.
            topic.send(0, IntStream.range(0, 5).mapToObj(number -> OutboxEvent.of("Viewed", number, "OrderPlaced", 1).withVersion(1)).toList());
            awaitRows(context, "select count(distinct xmin::text) from tally", "5");
        });
    }

    @Entity(name = "Ledger")
    @Table(name = "ledger")
    static class Ledger {
        @Id
        String id;
        @Version
        long version;
    }

    /** Uses a lock mode that Hibernate carries out at the commit, and only for an entity that is still managed. */
    static class Incrementer {
        @Autowired
        private EntityManager entities;

        @OutboxListener("OrderPlaced")
        void increment() {
            entities.find(Ledger.class, "main", LockModeType.OPTIMISTIC_FORCE_INCREMENT);
        }
    }

    @Test
    void hibernatesWorkAtTheCommitIsNotLost() throws Exception {
        TestTopic topic = TestTopic.create(1);
        topic.send(0, IntStream.range(0, 30).mapToObj(n -> placed("order " + n)).toList());
        TestService.withJpa().withPropertyValues("test.entity=" + Ledger.class.getName()).withPropertyValues(topic.consumer("batch=10"))
                .withBean(Incrementer.class).run(context -> {
            context.getBean(JdbcTemplate.class).update("insert into ledger (id, version) values ('main', 0)");
            context.getBean(OutboxConsumers.class).start();
            awaitRows(context, "select next_offset from consumer_starts", "30");
            assertThat(select(context, "select version from ledger")).containsExactly("30");
        });
    }

    static class Recorder {
        final List<String> calls = new CopyOnWriteArrayList<>();

        @OutboxListener("")
        void handle(OutboxMessage event, byte[] payload) {
            calls.add(event.aggregateId() + " " + Arrays.toString(payload) + " " + event.headers().toArray().length);
        }
    }

    @ParameterizedTest
    @ValueSource(ints = {1, 10})
    void aRecordMayLackAKeyOrAValue(int batch) throws Exception {
        TestTopic topic = TestTopic.create(1);
        List<ProducerRecord<String, byte[]>> records = new ArrayList<>();
        List<String> expected = new ArrayList<>();
        for (int round = 0; round < 10; round++) {
            records.add(new ProducerRecord<>(topic.name(), "tombstone", null));
            for (ProducerRecord<String, byte[]> record : List.of(
                    new ProducerRecord<String, byte[]>(topic.name(), new byte[] {0, -1}), new ProducerRecord<String, byte[]>(topic.name(), "a", null))) {
                record.headers().add("empty", null).add("id", UUID.randomUUID().toString().getBytes(StandardCharsets.UTF_8));
                records.add(record);
            }
            expected.addAll(List.of(" [0, -1] 2", "a null 2"));
        }
        TestTopic.sendAll(records);
        TestService.withJdbc().withPropertyValues(topic.consumer("batch=" + batch)).withPropertyValues("walpost.auto-startup=true")
                .withBean(Recorder.class).run(context -> {
            awaitRows(context, "select next_offset from consumer_starts", "30");
            assertThat(context.getBean(Recorder.class).calls).isEqualTo(expected);
            assertThat(select(context, "select count(distinct xmin::text) < 20 from processed_events")).containsExactly(batch > 1 ? "t" : "f");
        });
    }

    static class Slow {
        final CountDownLatch reached = new CountDownLatch(1);

        @Autowired
        private JdbcTemplate jdbc;

        @OutboxListener("OrderPlaced")
        void handle(OutboxMessage event) throws InterruptedException {
            jdbc.update("insert into effects values (?)", event.version());
            if (event.aggregateId().equals("slow")) {
                Thread.sleep(300);
            } else if (event.version() == 50 && reached.getCount() > 0) {
                reached.countDown();
                Thread.sleep(2000); // the test stops the consumer meanwhile
            }
        }
    }

    @Test
    void aStopRollsTheBatchBack() throws Exception {
        TestTopic topic = TestTopic.create(1);
        topic.send(0, IntStream.rangeClosed(1, 100).mapToObj(version -> placed("quick").withVersion(version)).toList());
        TestService.withJdbc().withPropertyValues(topic.consumer("batch=100")).withBean(Slow.class).run(context -> {
            context.getBean(JdbcTemplate.class).execute("create table effects (version bigint)");
            OutboxConsumers consumers = context.getBean(OutboxConsumers.class);
            consumers.start();
            assertThat(context.getBean(Slow.class).reached.await(PATIENCE.toSeconds(), TimeUnit.SECONDS)).isTrue();
            consumers.stop();
            List<String> effects = select(context, "table effects");
            assertThat(effects).doesNotContain("50").hasSameSizeAs(select(context, "select event_id from processed_events"));
            consumers.start();
            awaitRows(context, "select count(*) || ' ' || count(distinct version) from effects", "100 100");
        });
    }

    @Test
    void aBatchTakesAboutASecond() throws Exception {
        TestTopic topic = TestTopic.create(1);
        topic.send(0, IntStream.rangeClosed(1, 12).mapToObj(version -> placed("slow").withVersion(version)).toList());
        TestService.withJdbc().withPropertyValues(topic.consumer("batch=100")).withBean(Slow.class).run(context -> {
            context.getBean(JdbcTemplate.class).execute("create table effects (version bigint)");
            context.getBean(OutboxConsumers.class).start();
            await().atMost(PATIENCE).until(() -> select(context, "table effects").size() == 12);
            assertThat(select(context, "select max(n) from (select count(*) n from effects group by xmin::text) sizes")).containsAnyOf("2", "3");
        });
    }
}
