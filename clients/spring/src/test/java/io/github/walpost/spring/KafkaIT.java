package io.github.walpost.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.awaitility.Awaitility.await;

import java.io.IOException;
import java.net.ConnectException;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.junit.jupiter.api.Test;
import org.springframework.boot.health.contributor.HealthIndicator;
import org.springframework.boot.health.contributor.Status;
import org.springframework.context.ApplicationContext;
import org.springframework.context.event.EventListener;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.kafka.core.ConsumerFactory;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Checks the running consumers' options and health. test/contract judges their delivery. */
class KafkaIT {
    private static final Duration PATIENCE = Duration.ofMinutes(2);

    static class Listeners {
        final List<String> billed = new CopyOnWriteArrayList<>();
        final List<String> audited = new CopyOnWriteArrayList<>();
        final List<String> stopped = new CopyOnWriteArrayList<>();
        private final AtomicInteger attempts = new AtomicInteger();

        @OutboxListener(value = "", consumer = "billing")
        void bill(OutboxMessage event) throws IOException {
            if (event.aggregateId().equals("outage") && attempts.incrementAndGet() < 3) {
                throw new IOException(new ConnectException());
            }
            if (event.aggregateId().equals("commit")) {
                TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                    @Override
                    public void beforeCommit(boolean readOnly) {
                        throw new IllegalStateException("fails only at the commit");
                    }
                });
                return;
            }
            billed.add(event.aggregateId());
        }

        @OutboxListener(value = "", consumer = "audit")
        void audit(OutboxMessage event) {
            audited.add(event.aggregateId());
        }

        @EventListener
        void onStopped(OutboxConsumerStoppedEvent event) {
            stopped.add(event.consumer());
        }
    }

    @Test
    void aFaultStopsOnlyItsConsumer() throws Exception {
        String topic = "starter-" + UUID.randomUUID();
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", TestService.variable("KAFKA_BROKERS")))) {
            admin.createTopics(List.of(new NewTopic(topic, 2, (short) 1))).all().get();
        }
        TestService.withJdbc().withBean(Listeners.class).withPropertyValues("walpost.auto-startup=true", "management.health.walpost.enabled=true",
                "spring.datasource.hikari.auto-commit=false", "spring.kafka.consumer.group-id=own", "spring.kafka.consumer.auto-offset-reset=latest",
                "walpost.consumers.billing.topics=" + topic, "walpost.consumers.billing.group=billing." + topic,
                "walpost.consumers.billing.outage-exceptions=java.net.ConnectException", "walpost.consumers.billing.sweep-keep=30d",
                "walpost.consumers.audit.topics=" + topic, "walpost.consumers.audit.group=audit." + topic,
                "walpost.consumers.audit.any-id=true", "walpost.consumers.audit.concurrency=2",
                "walpost.consumers.audit.kafka.fetch.max.wait.ms=200").run(context -> {
            Listeners listeners = context.getBean(Listeners.class);
            HealthIndicator health = context.getBean("walpostHealthIndicator", HealthIndicator.class);
            JdbcTemplate jdbc = context.getBean(JdbcTemplate.class);
            for (String key : List.of("outage", "commit", "good")) {
                send(context, topic, key, UUID.randomUUID().toString());
            }
            await().atMost(PATIENCE).untilAsserted(() -> assertThat(listeners.billed).containsExactly("outage", "good"));
            assertThat(jdbc.queryForList("select aggregate_id from parked_events", String.class)).containsExactly("commit");
            await().atMost(PATIENCE).until(() -> jdbc.queryForObject("select count(*) = 1 from consumer_floors", Boolean.class));
            assertThat(health.health().getStatus()).isEqualTo(Status.UP);

            send(context, topic, "numbered", "17");
            await().atMost(PATIENCE).untilAsserted(() -> assertThat(listeners.stopped).containsExactly("billing." + topic));
            send(context, topic, "later", UUID.randomUUID().toString());
            await().atMost(PATIENCE).untilAsserted(() -> assertThat(listeners.audited).containsExactly("outage", "commit", "good", "numbered", "later"));
            assertThat(listeners.billed).hasSize(2);
            assertThat(health.health().getStatus()).isEqualTo(Status.DOWN);
            assertThat(context.getBean(OutboxConsumers.class).statuses().get("billing").problem()).contains(topic, "offset 3", "walpost.consumers.billing.any-id");
            ConsumerFactory<?, ?> own = context.getBean(ConsumerFactory.class);
            assertThat(own.getConfigurationProperties()).containsEntry("group.id", "own").containsEntry("auto.offset.reset", "latest");
        });
    }

    private static void send(ApplicationContext context, String topic, String key, String id) throws Exception {
        ProducerRecord<String, String> record = new ProducerRecord<>(topic, 0, key, "{}");
        record.headers().add("id", id.getBytes(StandardCharsets.UTF_8));
        @SuppressWarnings("unchecked")
        KafkaTemplate<String, String> kafka = context.getBean(KafkaTemplate.class);
        kafka.send(record).get();
    }
}
