package io.github.walpost.spring;

import static io.github.walpost.spring.TestService.inTransaction;
import static org.assertj.core.api.Assertions.assertThat;
import static org.awaitility.Awaitility.await;

import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.ApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.kafka.core.KafkaTemplate;

/** Checks where a running consumer starts and continues a partition. */
class BookmarkIT {
    private static final Duration PATIENCE = Duration.ofMinutes(2);
    private static final List<String> RESTORED = List.of("effects", "processed_events", "consumer_positions", "consumer_starts");

    private final String group = "bookmark-" + UUID.randomUUID();
    private final TopicPartition partition = new TopicPartition(group, 0);
    private final Admin admin = Admin.create(Map.of("bootstrap.servers", TestService.variable("KAFKA_BROKERS")));
    private final ApplicationContextRunner application = TestService.withJdbc().withBean(Listener.class)
            .withPropertyValues("walpost.consumers.billing.topics=" + partition.topic(), "walpost.consumers.billing.group=" + group);

    static class Listener {
        @Autowired
        private JdbcTemplate jdbc;

        @OutboxListener("")
        void apply(OutboxMessage event) {
            jdbc.update("insert into effects values (?)", event.aggregateId());
            if (event.aggregateId().startsWith("slow")) {
                jdbc.execute("select pg_sleep(5)");
            }
        }
    }

    @BeforeEach
    void createTopic() throws Exception {
        admin.createTopics(List.of(new NewTopic(partition.topic(), 1, (short) 1))).all().get();
    }

    @AfterEach
    void closeAdmin() {
        admin.close();
    }

    @Test
    void aRestoreLosesNoEffectUnlessAnOperatorSkipsIt() {
        application.run(context -> {
            OutboxConsumers consumers = start(context);
            JdbcTemplate jdbc = context.getBean(JdbcTemplate.class);
            send(context, "a", 1);
            awaitEffects(context, 1, "a");
            RESTORED.forEach(table -> jdbc.execute("create table backup_" + table + " as table " + table));
            send(context, "b", 1);
            awaitEffects(context, 2, "a", "b");

            restore(context); // no connection fails, and no record arrives
            awaitEffects(context, 2, "a", "b");

            consumers.stop();
            restore(context);
            send(context, "c", 1);
            consumers.start();
            awaitEffects(context, 3, "a", "b", "c");

            consumers.stop();
            restore(context);
            admin.alterConsumerGroupOffsets(group, Map.of(partition, new OffsetAndMetadata(2))).all().get();
            consumers.start();
            awaitEffects(context, 3, "a", "c");
        });
    }

    @Test
    void aListenerMayBeSlowerThanThePollInterval() {
        application.withPropertyValues("walpost.consumers.billing.kafka.max.poll.interval.ms=4000").run(context -> {
            for (String key : List.of("slow", "slow-too", "zippy")) {
                send(context, key, 1);
            }
            start(context);
            awaitEffects(context, 3, "slow", "slow-too", "zippy");
        });
    }

    @Test
    void aLateGroupStopsUntilItHasASetting() {
        application.run(context -> {
            send(context, "old", 1);
            send(context, "new", 1);
            send(context, "old", 2);
            admin.deleteRecords(Map.of(partition, RecordsToDelete.beforeOffset(1))).all().get();
            for (int run = 0; run < 2; run++) {
                OutboxConsumers consumers = start(context);
                await().atMost(PATIENCE).until(() -> !consumers.statuses().get("billing").running());
                assertThat(consumers.statuses().get("billing").problem()).contains("offset 1", "walpost.consumers.billing.from-beginning");
                consumers.stop();
                awaitEffects(context, 1);
                assertThat(context.getBean(JdbcTemplate.class).queryForList("table parked_events")).isEmpty();
            }
        });
        application.withPropertyValues("walpost.consumers.billing.from-beginning=false").run(context -> {
            start(context);
            awaitEffects(context, 3, "new", "old");
        });
    }

    private static OutboxConsumers start(ApplicationContext context) {
        context.getBean(JdbcTemplate.class).execute("create table if not exists effects (name text)");
        OutboxConsumers consumers = context.getBean(OutboxConsumers.class);
        consumers.start();
        return consumers;
    }

    private static void restore(ApplicationContext context) {
        JdbcTemplate jdbc = context.getBean(JdbcTemplate.class);
        inTransaction(context, () -> RESTORED.forEach(table -> jdbc.execute("delete from %1$s; insert into %1$s table backup_%1$s".formatted(table))));
    }

    private void send(ApplicationContext context, String key, int version) throws Exception {
        ProducerRecord<String, String> record = new ProducerRecord<>(partition.topic(), key, "{}");
        record.headers().add("id", UUID.randomUUID().toString().getBytes(StandardCharsets.UTF_8));
        record.headers().add("aggregate_version", String.valueOf(version).getBytes(StandardCharsets.UTF_8));
        @SuppressWarnings("unchecked")
        KafkaTemplate<String, String> kafka = context.getBean(KafkaTemplate.class);
        kafka.send(record).get();
    }

    /** Waits until the group has committed the offset, and exactly these aggregates have one effect each. */
    private void awaitEffects(ApplicationContext context, long offset, String... aggregates) {
        await().atMost(PATIENCE).untilAsserted(() -> {
            assertThat(admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get().get(partition))
                    .isNotNull().extracting(OffsetAndMetadata::offset).isEqualTo(offset);
            assertThat(context.getBean(JdbcTemplate.class).queryForList("table effects", String.class)).containsExactlyInAnyOrder(aggregates);
        });
    }
}
