package io.github.walpost.spring;

import static io.github.walpost.spring.TestService.PATIENCE;
import static io.github.walpost.spring.TestService.awaitRows;
import static io.github.walpost.spring.TestService.placed;
import static io.github.walpost.spring.TestService.select;
import static org.assertj.core.api.Assertions.assertThat;
import static org.awaitility.Awaitility.await;

import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.core.instrument.simple.SimpleMeterRegistry;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.context.SmartLifecycle;
import org.springframework.jdbc.core.JdbcTemplate;

/** Checks two releases of a service, of which only the new one has a listener for Shipped. */
class DeployIT {
    private static final String PARKED = "select concat_ws(' ', event_type, reason, resolution) from parked_events";

    static class Billing {
        @OutboxListener("OrderPlaced")
        void bill() {}
    }

    static class Shipping {
        final List<String> shipped = new CopyOnWriteArrayList<>();

        @OutboxListener(value = "Shipped", aggregateType = "order")
        void ship(OutboxMessage event) {
            shipped.add(event.aggregateId());
        }
    }

    private static OutboxEvent shipped(String aggregateType) {
        return OutboxEvent.of(aggregateType, "1", "Shipped", 1);
    }

    @ParameterizedTest
    @CsvSource({"1, false", "10, false", "1, true"})
    void theNewInstanceAppliesWhatTheOldOneHasRead(int batch, boolean intercepted) throws Exception {
        TestTopic topic = TestTopic.create(1);
        topic.send(placed("2"), placed("3"), shipped("parcel"), shipped("order"), placed("1"), placed("4"));
        ApplicationContextRunner plain = TestService.withJdbc().withPropertyValues(topic.consumer("batch=" + batch))
                .withBean(Billing.class).withBean(SimpleMeterRegistry.class);
        ApplicationContextRunner release = intercepted ? plain.withBean(OutboxInterceptor.class, () -> (event, proceed) -> proceed.run()) : plain;
        release.run(old -> release.withBean(Shipping.class).run(next -> {
            old.getBean(OutboxConsumers.class).start();
            awaitRows(old, "select next_offset from consumer_starts", "6");
            assertThat(select(old, PARKED)).containsExactlyInAnyOrder("Shipped unhandled", "OrderPlaced held");
            old.getBean(OutboxConsumers.class).stop();
            old.getBean(OutboxConsumers.class).start(); // reads the tables at once
            MeterRegistry meters = old.getBean(MeterRegistry.class);
            await().atMost(PATIENCE).until(() -> meters.get("walpost.consumer.parked").tag("reason", "unhandled").gauge().value() == 1);
            assertThat(meters.get("walpost.consumer.messages").tag("outcome", "ignored").counter().count()).isOne();
            assertThat(meters.get("walpost.consumer.messages").tag("outcome", "applied").counter().count()).isEqualTo(3);

            next.getBean(OutboxConsumers.class).start();
            awaitRows(next, "select resolution from parked_events", "applied", "applied");
            assertThat(next.getBean(Shipping.class).shipped).containsExactly("1");
        }));
    }

    @Test
    @ExtendWith(OutputCaptureExtension.class)
    void afterARollbackTheEventIsIgnoredAndLogged(CapturedOutput log) throws Exception {
        TestTopic topic = TestTopic.create(1);
        OutboxEvent event = shipped("order");
        topic.send(event, placed("1"));
        ApplicationContextRunner release = TestService.withJdbc().withPropertyValues(topic.consumer()).withBean(Billing.class);
        release.withBean(Shipping.class).run(next -> assertThat(next).hasNotFailed());
        release.withPropertyValues("walpost.auto-startup=true").run(old -> {
            awaitRows(old, PARKED, "Shipped unhandled", "OrderPlaced held");
            old.getBean(JdbcTemplate.class).queryForList("select store_handlers(?, ?, '{\"Shipped\": [\"order\"]}', '0')", topic.name(), topic.name());
            awaitRows(old, "select resolution from parked_events", "ignored", "applied");
            assertThat(log.getAll()).contains("ignored event " + event.id());
        });
    }

    /** Reads the state of the type Shipped when Spring Boot would start its web server. */
    static class WebServer implements SmartLifecycle {
        volatile String state;

        @Autowired
        private JdbcTemplate jdbc;

        @Override
        public void start() {
            state = jdbc.queryForObject("select walpost_type_state('billing', 'Shipped', 'order')", String.class);
        }

        @Override
        public void stop() {}

        @Override
        public boolean isRunning() {
            return false;
        }

        @Override
        public int getPhase() {
            return DEFAULT_PHASE - 2048;
        }
    }

    @Test
    void theTypesAreStoredBeforeRequestsAreServedAndThenAgain() {
        TestService.withJdbc().withPropertyValues("walpost.consumers.billing.topics=orders").withBean(Shipping.class).withBean(WebServer.class)
                .run(context -> {
            assertThat(context.getBean(WebServer.class).state).isEqualTo("handled");
            context.getBean(OutboxTester.class).resetConsumers();
            assertThat(select(context, "select consumer from consumer_groups")).isEmpty();
            awaitRows(context, "select walpost_type_state('billing', 'Shipped', 'order')", "handled");
        });
    }
}
