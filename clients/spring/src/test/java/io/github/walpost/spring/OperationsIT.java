package io.github.walpost.spring;

import static io.github.walpost.spring.TestService.PATIENCE;
import static io.github.walpost.spring.TestService.awaitRows;
import static io.github.walpost.spring.TestService.placed;
import static io.github.walpost.spring.TestService.select;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.tuple;
import static org.awaitility.Awaitility.await;

import io.micrometer.prometheusmetrics.PrometheusConfig;
import io.micrometer.prometheusmetrics.PrometheusMeterRegistry;
import java.net.ConnectException;
import java.sql.Connection;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.CountDownLatch;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.common.TopicPartition;
import org.assertj.core.api.InstanceOfAssertFactories;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.health.contributor.HealthIndicator;
import org.springframework.boot.health.contributor.Status;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.context.ApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.util.Assert;

/** Checks what an operator sees and does: metrics, health, and the endpoint for parked events. */
class OperationsIT {
    private static final String UNRESOLVED = "select aggregate_id from parked_events where resolved_at is null";

    private final PrometheusMeterRegistry registry = new PrometheusMeterRegistry(PrometheusConfig.DEFAULT);

    static class Listener {
        final CountDownLatch released = new CountDownLatch(1);
        volatile boolean broken = true;

        @OutboxListener("OrderPlaced")
        void handle(OutboxMessage event) throws Exception {
            Assert.state(!broken || !event.aggregateId().startsWith("bad"), "broken");
            if (event.aggregateId().endsWith("hangs")) {
                released.await();
            } else if (event.aggregateId().equals("outage") && released.getCount() > 0) {
                throw new ConnectException("the mail server is down");
            }
        }
    }

    private ApplicationContextRunner withListener(TestTopic topic, String... settings) {
        return TestService.withJdbc().withPropertyValues(topic.consumer(settings))
                .withBean(Listener.class).withBean(PrometheusMeterRegistry.class, () -> registry);
    }

    private static void start(ApplicationContext context) {
        TestService.stretchBackOff(context);
        context.getBean(OutboxConsumers.class).start();
    }

    /** Waits until Prometheus would read these samples, whose label consumer is left out. */
    private void awaitSamples(TestTopic topic, String... samples) {
        await().atMost(PATIENCE).untilAsserted(() -> assertThat(registry.scrape().lines()
                .map(line -> line.replaceFirst("consumer=\"" + topic.name() + "\",?", "").replace(",}", "}").replace("{}", "")))
                .containsAll(Stream.of(samples).map(sample -> "walpost_consumer_" + sample).toList()));
    }

    @Test
    void theMetricsHaveTheNamesOfTheAlerts() throws Exception {
        TestTopic topic = TestTopic.create(1);
        OutboxEvent first = placed("good").withVersion(1);
        topic.send(first, first, placed("good").withVersion(1), placed("late").withVersion(2), placed("bad"), placed("bad"));
        withListener(topic, "topics=" + topic.name() + ",missing-" + topic.name()).run(context -> {
            start(context);
            awaitSamples(topic, "messages_total{outcome=\"applied\"} 1.0", "messages_total{outcome=\"duplicate\"} 1.0",
                    "messages_total{outcome=\"stale\"} 1.0", "messages_total{outcome=\"parked\"} 2.0", "messages_total{outcome=\"held\"} 1.0",
                    "messages_total{outcome=\"too_old\"} 0.0", "attempts_total{class=\"applied\"} 1.0", "process_seconds_count 6",
                    "process_seconds_bucket{le=\"+Inf\"} 6", "lost_records_total 0.0", "missing_topics 1.0", "lag_records 0.0", "blocked_seconds 0.0");
            assertThat(registry.scrape()).contains("kafka_consumer_", "le=\"0.002\"");
            context.getBean(OutboxConsumers.class).stop();
            context.getBean(OutboxConsumers.class).start(); // reads the tables at once
            awaitSamples(topic, "parked{reason=\"failed\"} 1.0", "parked{reason=\"gap\"} 1.0", "parked{reason=\"held\"} 1.0",
                    "parked{reason=\"crash\"} 0.0", "stale_events 1.0");
            assertThat(registry.get("walpost.consumer.gap.oldest.seconds").gauge().value()).isPositive();

            topic.send(placed("hangs"));
            awaitSamples(topic, "lag_records 1.0");
            topic.send(placed("1"), placed("2"));
            awaitSamples(topic, "lag_records 3.0");
            assertThat(registry.get("walpost.consumer.blocked.seconds").gauge().value()).isGreaterThan(1);
            context.getBean(Listener.class).released.countDown();
            awaitSamples(topic, "lag_records 0.0", "blocked_seconds 0.0");
        });
    }

    @Test
    void theEndpointListsRetriesAndSkips() throws Exception {
        TestTopic topic = TestTopic.create(1);
        List<OutboxEvent> events = Stream.of("bad skipped", "bad skipped", "bad one", "bad other").map(TestService::placed).toList();
        ApplicationContextRunner application = withListener(topic).withPropertyValues("management.endpoints.web.exposure.include=*");
        application.run(context -> assertThat(context).doesNotHaveBean(WalpostEndpoint.class).doesNotHaveBean("walpostHealthIndicator"));
        topic.send(0, events);
        application.withPropertyValues("management.endpoint.walpost.access=UNRESTRICTED").run(context -> {
            start(context);
            WalpostEndpoint endpoint = context.getBean(WalpostEndpoint.class);
            awaitRows(context, "select next_offset from consumer_starts", "4");
            var asEvents = InstanceOfAssertFactories.list(ParkedEvents.Event.class);
            assertThat(endpoint.list(null).getBody().get("billing")).asInstanceOf(asEvents).extracting(ParkedEvents.Event::id, ParkedEvents.Event::reason)
                    .containsExactly(tuple(events.get(0).id(), "failed"), tuple(events.get(2).id(), "failed"), tuple(events.get(3).id(), "failed"),
                            tuple(events.get(1).id(), "held"));
            assertThat(endpoint.list(1).getBody().get("billing")).asInstanceOf(asEvents).singleElement()
                    .satisfies(event -> assertThat(event.error()).contains("broken"));
            for (var refusal : List.of(endpoint.list(0), endpoint.retryAll("shipping"), endpoint.retry("billing", UUID.randomUUID()),
                    endpoint.skip("billing", events.get(1).id(), "not the next"), endpoint.skip("billing", events.get(0).id(), " "))) {
                assertThat(refusal.getStatus()).isEqualTo(400);
                assertThat(refusal.getBody().get("error")).asInstanceOf(InstanceOfAssertFactories.STRING).isNotBlank();
            }
            context.getBean(Listener.class).broken = false;
            endpoint.skip("billing", events.get(0).id(), "invoiced by hand");
            assertThat(endpoint.retry("billing", events.get(2).id()).getBody()).isEqualTo(Map.of("due", 1L));
            awaitRows(context, UNRESOLVED, "bad other");
            assertThat(endpoint.retryAll("billing").getBody().get("due")).isEqualTo(1L);
            awaitRows(context, UNRESOLVED);
            assertThat(endpoint.retry("billing", events.get(2).id()).getBody()).isEqualTo(Map.of("due", 0L, "state", "applied"));
            assertThat(select(context, "select resolution from parked_events order by seq"))
                    .containsExactly("discarded: invoiced by hand", "applied", "applied", "applied");
        });
    }

    @Test
    void actionsOnEveryListedEventNeitherRepeatNorDiscardAnEffect() throws Exception {
        TestTopic topic = TestTopic.create(1);
        OutboxEvent old = placed("old").withId(UUID.fromString("01600000-0000-7000-8000-000000000000")); // its id dates from 2017
        List<OutboxEvent> events = List.of(placed("bad"), placed("bad"), placed("bad"), old);
        topic.send(0, events);
        withListener(topic).run(context -> {
            WalpostEndpoint endpoint = new WalpostEndpoint(context.getBean(OutboxConsumers.class));
            context.getBean(JdbcTemplate.class).update("insert into consumer_floors values (?, now() - interval '30 days')", topic.name());
            start(context);
            awaitRows(context, "select reason from parked_events", "failed", "held", "held", "too_old");
            context.getBean(OutboxConsumers.class).stop();
            context.getBean(Listener.class).broken = false;
            assertThat(endpoint.retryAll("billing").getBody()).isEqualTo(Map.of("due", 1L, "left", Map.of("held", 2L, "too_old", 1L)));
            assertThat(events.stream().map(event -> endpoint.retry("billing", event.id()).getStatus())).containsExactly(200, 200, 200, 400);
            assertThat(events.stream().limit(3).map(event -> endpoint.skip("billing", event.id(), "all").getStatus())).containsExactly(200, 400, 400);
            assertThat(endpoint.force("billing", old.id(), "other").getStatus()).isEqualTo(400);
            context.getBean(OutboxConsumers.class).start();
            awaitRows(context, UNRESOLVED, "old");
            assertThat(endpoint.force("billing", old.id(), "force").getBody()).isEqualTo(Map.of("due", 1L));
            awaitRows(context, "select resolution from parked_events", "discarded: all", "applied", "applied", "applied");
        });
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    @ExtendWith(OutputCaptureExtension.class)
    void aParkedEventHasItsPlaceAndCausesButNoParametersAndOneLineInTheLog(boolean jdbcBatch, CapturedOutput log) throws Exception {
        TestTopic topic = TestTopic.create(1);
        List<OutboxEvent> events = Stream.of("1", "2", "3").map(TestService::placed).toList();
        topic.send(0, events);
        TestService.withJdbc().withPropertyValues(topic.consumer()).withBean(shop.Accounts.class, jdbcBatch).run(context -> {
            context.getBean(JdbcTemplate.class).execute("create table accounts (password text check (length(password) > 20))");
            start(context);
            awaitRows(context, "select next_offset from consumer_starts", "3");
            assertThat(select(context, "select distinct error from parked_events")).singleElement(InstanceOfAssertFactories.STRING)
                    .contains("could not open the account", "shop.Accounts.insert(Accounts.java:", "DataIntegrityViolationException", "23514")
                    .doesNotContain("secret");
            context.getBean(OutboxConsumers.class).stop();
            events.forEach(event -> assertThat(log.getAll()).containsOnlyOnce(event.id().toString()));
            assertThat(log.getAll()).containsOnlyOnce("could not open the account");
        });
    }

    @Test
    void expiredRecordsCountAsLostButMarkersDoNot() throws Exception {
        TestTopic topic = TestTopic.create(1);
        TopicPartition partition = new TopicPartition(topic.name(), 0);
        topic.sendInTransaction(placed("first"));
        withListener(topic).run(context -> {
            start(context);
            awaitRows(context, "select next_offset from consumer_starts", "1");
            topic.sendInTransaction(placed("hangs"));
            awaitSamples(topic, "lag_records 2.0");
            await().atMost(PATIENCE).until(() -> registry.get("walpost.consumer.blocked.seconds").gauge().value() > 2); // its pending fetch has ended
            topic.send(0, Stream.of("4", "5", "6", "7").map(TestService::placed).toList());
            try (Admin admin = Admin.create(Map.of("bootstrap.servers", TestService.variable("KAFKA_BROKERS")))) {
                admin.deleteRecords(Map.of(partition, RecordsToDelete.beforeOffset(7))).all().get();
            }
            awaitSamples(topic, "lost_records_total 0.0");
            context.getBean(Listener.class).released.countDown();
            awaitRows(context, "select next_offset from consumer_starts", "8");
            awaitSamples(topic, "lost_records_total 4.0", "messages_total{outcome=\"applied\"} 3.0"); // the offsets 3 to 6
        });
    }

    /** Takes over a minute, after which health reports a blockage. */
    @Test
    void healthNamesEachBlockageWithItsOwnError() throws Exception {
        TestTopic topic = TestTopic.create(4);
        topic.send(placed("bad hangs"));
        withListener(topic, "outage-exceptions=java.net.ConnectException").withPropertyValues("management.health.walpost.enabled=true").run(context -> {
            start(context);
            OutboxConsumers consumers = context.getBean(OutboxConsumers.class);
            HealthIndicator health = context.getBean("walpostHealthIndicator", HealthIndicator.class);
            JdbcTemplate jdbc = context.getBean(JdbcTemplate.class);
            awaitRows(context, "select sum(next_offset) from consumer_starts", "1");
            consumers.stop();
            context.getBean(Listener.class).broken = false;
            jdbc.execute("""
                    create function refuse() returns trigger language plpgsql as $$ begin raise 'the disk is full'; end $$;
                    create trigger refuse before update on consumer_starts for each row when (new.partition = 2 and new.next_offset > 0)
                    execute function refuse()""");
            try (Connection other = context.getBean(DataSource.class).getConnection()) {
                other.setAutoCommit(false);
                other.createStatement().execute("select from consumer_starts where partition = 3 for update");
                List<String> names = List.of("good", "outage", "refused", "locked");
                for (int partition = 0; partition < names.size(); partition++) {
                    topic.send(partition, List.of(placed(names.get(partition))));
                }
                consumers.start(); // the failed event becomes due, and its retry hangs
                awaitRows(context, "select next_offset from consumer_starts where partition = 0", "2");
                assertThat(health.health().getStatus()).isEqualTo(Status.UP);
                await().atMost(PATIENCE).untilAsserted(() -> assertThat(String.valueOf(consumers.statuses().get("billing").problem()).split("; "))
                        .satisfiesExactly(problem -> assertThat(problem).contains("retrying"),
                                problem -> assertThat(problem).contains(topic.name() + "-1", "the mail server is down"),
                                problem -> assertThat(problem).contains(topic.name() + "-2", "the disk is full").doesNotContain("PL/pgSQL"),
                                problem -> assertThat(problem).contains(topic.name() + "-3", "locked")));
                assertThat(health.health().getStatus()).isEqualTo(Status.DOWN);
            } finally {
                context.getBean(Listener.class).released.countDown();
            }
            jdbc.execute("create or replace function refuse() returns trigger language plpgsql as $$ begin return new; end $$");
            awaitRows(context, "select count(*) from processed_events", "5");
            await().atMost(PATIENCE).until(() -> health.health().getStatus().equals(Status.UP));
        });
    }
}
