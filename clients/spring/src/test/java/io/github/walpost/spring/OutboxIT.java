package io.github.walpost.spring;

import static io.github.walpost.spring.TestService.inTransaction;
import static io.github.walpost.spring.TestService.placed;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatExceptionOfType;
import static org.assertj.core.api.Assertions.assertThatIllegalArgumentException;

import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanContext;
import io.opentelemetry.api.trace.TraceFlags;
import io.opentelemetry.api.trace.TraceState;
import io.opentelemetry.context.Context;
import jakarta.persistence.EntityManager;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.context.event.SimpleApplicationEventMulticaster;
import org.springframework.core.task.SimpleAsyncTaskExecutor;
import org.springframework.dao.DataIntegrityViolationException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

class OutboxIT {
    @Test
    void writesAllColumnsWithTheApplicationsEncoder() {
        TestService.withJdbc().withPropertyValues("spring.jackson.property-naming-strategy=SNAKE_CASE").run(context -> {
            OutboxEvent event = placed("o'1").withVersion(3).withSchemaVersion(2).withTenantId("eu")
                    .withOccurredAt(Instant.parse("2026-01-02T03:04:05.678Z")).withHeaders(Map.of("userName", "a\"b"));
            SpanContext span = SpanContext.create("1".repeat(32), "2".repeat(16), TraceFlags.getSampled(), TraceState.builder().put("k", "v").build());
            inTransaction(context, Span.wrap(span).storeInContext(Context.root()).wrap(() -> {
                context.getBean(Outbox.class).emit(event);
            }));
            assertThat(context.getBean(OutboxTester.class).emitted()).singleElement().usingRecursiveComparison().ignoringFields("payload").isEqualTo(event);
            assertThat(context.getBean(JdbcTemplate.class).queryForObject("select concat_ws(' ', payload, traceparent, tracestate) from outbox_events", String.class))
                    .isEqualTo("{\"total_amount\": 100} 00-" + "1".repeat(32) + "-" + "2".repeat(16) + "-01 k=v");
        });
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void needsAnOpenTransactionOnItsDatabase(boolean jpa) {
        (jpa ? TestService.withJpa() : TestService.withJdbc()).run(context -> {
            Outbox outbox = context.getBean(Outbox.class);
            Runnable refused = () -> assertThatExceptionOfType(IllegalTransactionStateException.class).isThrownBy(() -> outbox.emit(placed("refused")));
            refused.run();
            DataSource other = TestService.connect(TestService.createSchema()).getDataSource();
            new TransactionTemplate(new JdbcTransactionManager(other)).executeWithoutResult(status -> {
                context.getBean(JdbcTemplate.class).execute("select 1"); // binds a connection of the outbox's database to the thread
                refused.run();
            });
            TransactionTemplate separate = new TransactionTemplate(context.getBean(PlatformTransactionManager.class));
            separate.setPropagationBehavior(TransactionTemplate.PROPAGATION_REQUIRES_NEW);
            inTransaction(context, () -> TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                @Override
                public void beforeCommit(boolean readOnly) {
                    outbox.emit(placed("before"));
                }

                @Override
                public void afterCommit() {
                    refused.run();
                    separate.executeWithoutResult(status -> outbox.emit(placed("separate")));
                }

                @Override
                public void afterCompletion(int status) {
                    outbox.emit(placed("completed")); // Spring only logs its exception
                }
            }));
            assertThat(context.getBean(OutboxTester.class).emitted()).extracting(OutboxEvent::aggregateId).containsExactly("before", "separate");
        });
    }

    @Test
    void flushesJpaFirstAndCannotFailUnnoticed() {
        TestService.withJpa().run(context -> {
            Outbox outbox = context.getBean(Outbox.class);
            JdbcTemplate jdbc = context.getBean(JdbcTemplate.class);
            assertThatExceptionOfType(UnexpectedRollbackException.class).isThrownBy(() -> inTransaction(context, () -> {
                TestService.Invoice invoice = new TestService.Invoice();
                invoice.id = "1";
                context.getBean(EntityManager.class).persist(invoice);
                outbox.emit(placed("1"));
                assertThat(jdbc.queryForList("select id from invoice", String.class)).containsExactly("1");
                assertThatExceptionOfType(DataIntegrityViolationException.class).isThrownBy(() -> outbox.emit("no topic", 1, "OrderPlaced", 1));
            }));
            assertThat(context.getBean(OutboxTester.class).emitted()).isEmpty();
        });
    }

    @Test
    void writesToABinaryTableWithAnyName() {
        TestService.withJdbc().withPropertyValues("walpost.outbox.table=My\"Events").run(context -> {
            context.getBean(JdbcTemplate.class).execute("""
                    create table "My""Events" (like outbox_events including identity including defaults);
                    alter table "My""Events" alter payload type bytea using null""");
            Map<String, String> text = Map.of("path", "a\\b\"c");
            byte[] binary = {0, -1};
            inTransaction(context, () -> {
                context.getBean(Outbox.class).emit("order", 1, "Text", text);
                context.getBean(Outbox.class).emit("order", 1, "Binary", binary);
            });
            OutboxTester tester = context.getBean(OutboxTester.class);
            assertThat(tester.emitted("Text", Object.class)).containsExactly(text);
            assertThat(tester.emitted().get(1).payload()).isEqualTo(binary);
            tester.clearOutbox();
            assertThat(tester.emitted()).isEmpty();
        });
    }

    @Test
    void writesDebeziumsTable() {
        TestService.withJdbc().withPropertyValues("walpost.outbox.table=outboxevent").run(context -> {
            context.getBean(JdbcTemplate.class).execute("create table outboxevent (id uuid primary key, aggregatetype varchar(255) not null, "
                    + "aggregateid varchar(255) not null, type varchar(255) not null, payload jsonb)");
            Outbox outbox = context.getBean(Outbox.class);
            List<OutboxEvent> events = List.of(placed("b"), placed("a"), placed("c"));
            SpanContext span = SpanContext.create("1".repeat(32), "2".repeat(16), TraceFlags.getSampled(), TraceState.getDefault());
            inTransaction(context, Span.wrap(span).storeInContext(Context.root()).wrap(() -> events.forEach(outbox::emit)));
            OutboxEvent event = placed("d");
            for (OutboxEvent lossy : List.of(event.withVersion(1), event.withSchemaVersion(2), event.withTenantId("eu"), event.withHeaders(Map.of("a", "b")))) {
                assertThatIllegalArgumentException().isThrownBy(() -> inTransaction(context, () -> outbox.emit(lossy)));
            }
            assertThat(TestService.select(context, "select concat_ws(' ', id, aggregatetype, type, payload) from outboxevent where aggregateid = 'b'"))
                    .containsExactly(events.get(0).id() + " order OrderPlaced {\"totalAmount\": 100}");
            assertThat(context.getBean(OutboxTester.class).emitted()).extracting(OutboxEvent::aggregateId).containsExactly("b", "a", "c");
        });
    }

    @Test
    void writesAPublishedEventOnceAndInThePublishersTransaction() {
        SimpleApplicationEventMulticaster asynchronous = new SimpleApplicationEventMulticaster();
        asynchronous.setTaskExecutor(new SimpleAsyncTaskExecutor());
        TestService.withJdbc().withBean("applicationEventMulticaster", SimpleApplicationEventMulticaster.class, () -> asynchronous).run(context -> {
            Outbox outbox = context.getBean(Outbox.class);
            assertThatExceptionOfType(IllegalTransactionStateException.class).isThrownBy(() -> context.publishEvent(placed("refused")));
            TransactionTemplate transaction = context.getBean(TransactionTemplate.class);
            OutboxEvent retried = placed("retried");
            transaction.executeWithoutResult(status -> {
                context.publishEvent(retried);
                context.publishEvent(placed("rolled back"));
                status.setRollbackOnly();
            });
            transaction.executeWithoutResult(status -> {
                context.publishEvent(retried);
                outbox.emit(retried);
                OutboxEvent restored = placed("restored");
                Object savepoint = status.createSavepoint();
                outbox.emitAll(List.of(restored, placed("undone")));
                status.rollbackToSavepoint(savepoint);
                context.publishEvent(restored);
            });
            assertThat(context.getBean(OutboxTester.class).emitted()).extracting(OutboxEvent::aggregateId).containsExactly("retried", "restored");
            assertThatExceptionOfType(DataIntegrityViolationException.class).isThrownBy(() -> inTransaction(context, () -> {
                OutboxEvent event = placed("two objects");
                outbox.emitAll(List.of(event));
                outbox.emit(event.withTenantId("eu"));
            }));
        });
    }
}
