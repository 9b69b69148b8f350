package io.github.walpost.spring;

import static io.github.walpost.spring.TestService.placed;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatExceptionOfType;
import static org.assertj.core.api.Assertions.assertThatIllegalStateException;
import static org.assertj.core.api.Assertions.catchException;

import io.github.walpost.spring.TestService.OrderPlaced;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.jackson.autoconfigure.JacksonAutoConfiguration;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.context.annotation.Bean;
import org.springframework.core.env.SystemEnvironmentPropertySource;
import org.springframework.core.io.ClassPathResource;
import org.springframework.dao.DataAccessException;
import org.springframework.dao.DuplicateKeyException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.transaction.KafkaTransactionManager;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.scheduling.annotation.Async;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.annotation.Isolation;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.AbstractPlatformTransactionManager;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

class ListenerIT {
    private static final String BILLING = "walpost.consumers.billing.topics=orders";

    static class Billing {
        private final List<Object> calls = new ArrayList<>();

        @Autowired
        private JdbcTemplate jdbc;

        @Transactional // makes the bean a proxy
        @OutboxListener("OrderPlaced")
        public void bill(OrderPlaced order, OutboxMessage event) {
            calls.add(event.aggregateId() + " " + event.version() + " " + order.totalAmount());
        }

        @OutboxListener(value = "OrderPlaced", schemaVersions = 2)
        void billAll(List<OrderPlaced> orders) {
            calls.addAll(orders);
        }

        @OutboxListener("Careless")
        void catchBeforeCommit() {
            TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                @Override
                public void beforeCommit(boolean readOnly) {
                    assertThatExceptionOfType(DataAccessException.class).isThrownBy(() -> jdbc.execute("select 1 / 0"));
                }
            });
        }

        List<Object> calls() {
            return calls;
        }
    }

    @Test
    @ExtendWith(OutputCaptureExtension.class)
    void choosesByTypeAndSchemaVersion(CapturedOutput log) {
        TestService.withJdbc().withPropertyValues(BILLING, "spring.datasource.hikari.transaction-isolation=TRANSACTION_SERIALIZABLE",
                "spring.datasource.hikari.auto-commit=false").withBean(Billing.class).run(context -> {
            OutboxTester tester = context.getBean(OutboxTester.class);
            OutboxEvent first = placed("a").withVersion(1);
            assertThat(tester.deliver(placed("a").withVersion(2))).isEqualTo("gap");
            assertThat(tester.deliver(first)).isEqualTo("apply");
            assertThat(tester.deliver(first)).isEqualTo("duplicate");
            assertThat(tester.deliver(OutboxEvent.of("order", "b", "Unknown", new byte[] {0}))).isEqualTo("ignored");
            tester.deliver(OutboxEvent.of("order", "b", "OrderPlaced", List.of(Map.of("totalAmount", 5))).withSchemaVersion(2));
            assertThatIllegalStateException().isThrownBy(() -> tester.deliver(placed("c").withSchemaVersion(3)));
            assertThatIllegalStateException().isThrownBy(() -> tester.deliver(OutboxEvent.of("order", "d", "", 1)));
            assertThatIllegalStateException().isThrownBy(() -> tester.deliver(OutboxEvent.of("order", "e", "Careless", 1)));
            assertThat(context.getBean(Billing.class).calls()).containsExactly("a 1 100", "a 2 100", new OrderPlaced(5));
            tester.resetConsumers();
            assertThat(tester.deliver(first)).isEqualTo("apply");
            assertThat(log.getAll()).containsOnlyOnce("READ COMMITTED");
        });
    }

    @Test
    void aTestCanDeliverAgainAfterAFailure() {
        TestService.withJdbc().withPropertyValues(BILLING).withBean(Billing.class).run(context -> {
            OutboxTester tester = context.getBean(OutboxTester.class);
            context.getBean(TransactionTemplate.class).executeWithoutResult(status -> {
                status.setRollbackOnly();
                assertThatIllegalStateException().isThrownBy(() -> tester.deliver(placed("a").withSchemaVersion(3)));
                catchException(() -> tester.deliver(placed("b"))); // Spring has marked the test's transaction rollback-only
            });
            assertThat(context.getBean(Billing.class).calls()).containsExactly("b null 100");
        });
    }

    static class Serializing {
        @Autowired
        private PlatformTransactionManager manager;

        @OutboxListener("OrderPlaced")
        void handle() {
            TransactionTemplate template = new TransactionTemplate(manager);
            template.setIsolationLevel(TransactionTemplate.ISOLATION_SERIALIZABLE);
            template.executeWithoutResult(status -> {});
        }
    }

    @Test
    void aValidatingManagerRefusesATemplatesIsolationLevel() {
        TestService.withJdbc().withPropertyValues(BILLING).withBean(Serializing.class).run(context -> {
            context.getBean(AbstractPlatformTransactionManager.class).setValidateExistingTransaction(true);
            assertThatExceptionOfType(IllegalTransactionStateException.class).isThrownBy(() -> context.getBean(OutboxTester.class).deliver(placed("a")));
        });
    }

    static class Routed {
        final List<String> calls = new ArrayList<>();

        @OutboxListener(value = "${types.created}", consumer = "${consumer}")
        void createAny(OutboxMessage event) {
            calls.add("any " + event.aggregateType());
        }

        @OutboxListener(value = "#{'${types.created},Deleted'.split(',')}", aggregateType = "${aggregate:order}")
        void changeOrder(OutboxMessage event) {
            calls.add("order " + event.type());
        }
    }

    @Test
    @ExtendWith(OutputCaptureExtension.class)
    void choosesByAggregateTypeAndLogsAnIgnoredTypeOnce(CapturedOutput log) {
        TestService.withJdbc().withPropertyValues(BILLING, "types.created=Created", "consumer=billing").withBean(Routed.class).run(context -> {
            OutboxTester tester = context.getBean(OutboxTester.class);
            List<String> outcomes = Stream.of("order Created", "user Created", "order Deleted", "user Deleted", "user Deleted")
                    .map(kind -> tester.deliver(OutboxEvent.of(kind.split(" ")[0], 1, kind.split(" ")[1], 1))).toList();
            assertThat(outcomes).containsExactly("apply", "apply", "apply", "ignored", "ignored");
            assertThat(context.getBean(Routed.class).calls).containsExactly("order Created", "any user", "order Deleted");
            assertThat(log.getAll()).containsOnlyOnce("Deleted");
        });
    }

    static class Deferring {
        @Autowired
        private JdbcTemplate jdbc;

        @OutboxListener("OrderPlaced")
        void insertTwice() {
            jdbc.update("insert into deferred values (1), (1)");
        }
    }

    @Test
    void aTestsTransactionChecksDeferredConstraints() {
        TestService.withJdbc().withPropertyValues(BILLING).withBean(Deferring.class).run(context -> {
            context.getBean(JdbcTemplate.class).execute("create table deferred (id integer unique deferrable initially deferred)");
            context.getBean(TransactionTemplate.class).executeWithoutResult(status -> {
                status.setRollbackOnly();
                assertThatExceptionOfType(DuplicateKeyException.class).isThrownBy(() -> context.getBean(OutboxTester.class).deliver(placed("1")));
            });
        });
    }

    static class Plain {
        @OutboxListener("A")
        void handle() {}
    }

    static class Asynchronous {
        @Async
        @OutboxListener("A")
        void handle() {}
    }

    static class Future {
        @OutboxListener("A")
        CompletableFuture<Void> handle() {
            return new CompletableFuture<>();
        }
    }

    @Transactional(propagation = Propagation.REQUIRES_NEW)
    static class OwnTransaction extends Plain {
        @Override
        void handle() {}
    }

    static class OtherManager {
        @Transactional("secondManager")
        @OutboxListener("A")
        void handle() {}
    }

    static class Isolated {
        @Transactional(isolation = Isolation.SERIALIZABLE)
        @OutboxListener("A")
        void handle() {}
    }

    static class ReadOnly {
        @Transactional(readOnly = true)
        @OutboxListener("A")
        void handle() {}
    }

    static class Twice extends Plain {
        @OutboxListener("A")
        void handleAgain() {}
    }

    static class TwoPayloads {
        @OutboxListener("A")
        void handle(String first, String second) {}
    }

    static class UnknownConsumer {
        @OutboxListener(value = "A", consumer = "shipping")
        void handle() {}
    }

    /** Returns an application with two databases, of which the first is the primary one. */
    private static ApplicationContextRunner withTwoDatabases(String secondUrl) {
        DataSource first = new DriverManagerDataSource(TestService.createSchema());
        DataSource second = new DriverManagerDataSource(secondUrl);
        return new ApplicationContextRunner()
                .withConfiguration(AutoConfigurations.of(JacksonAutoConfiguration.class, OutboxAutoConfiguration.class, OutboxConsumerAutoConfiguration.class))
                .withUserConfiguration(OutboxTester.class).withPropertyValues("walpost.auto-startup=false")
                .withBean("first", DataSource.class, () -> first).withBean("second", DataSource.class, () -> second)
                .withBean("firstManager", PlatformTransactionManager.class, () -> new JdbcTransactionManager(first), bean -> bean.setPrimary(true))
                .withBean("secondManager", PlatformTransactionManager.class, () -> new JdbcTransactionManager(second));
    }

    @ParameterizedTest
    @ValueSource(classes = {Asynchronous.class, Future.class, OwnTransaction.class, OtherManager.class, Isolated.class, ReadOnly.class, Twice.class,
        TwoPayloads.class})
    void refusesAListener(Class<?> listener) {
        withTwoDatabases(TestService.createSchema()).withPropertyValues(BILLING).withBean(listener)
                .run(context -> assertThat(context).getFailure().hasMessageContaining(listener.getName()));
    }

    @Transactional(readOnly = true)
    static class Queries {
        @Autowired
        private EntityManager entities;

        @OutboxListener("OrderPlaced")
        void bill(OutboxMessage event) {
            TestService.Invoice invoice = new TestService.Invoice();
            invoice.id = event.aggregateId();
            entities.persist(invoice);
        }
    }

    @Test
    void aListenerInAReadOnlyClassWrites() {
        TestService.withJpa().withPropertyValues(BILLING).withBean(Queries.class).run(context -> {
            context.getBean(OutboxTester.class).deliver(placed("1"));
            assertThat(TestService.select(context, "select id from invoice")).containsExactly("1");
        });
    }

    @Test
    void refusesAnIncompleteConfiguration() {
        ApplicationContextRunner application = withTwoDatabases(TestService.createSchema());
        application.withBean(Plain.class).run(context -> assertThat(context).getFailure().hasMessageContaining("walpost.consumers"));
        application = application.withPropertyValues(BILLING);
        application.run(context -> assertThat(context).getFailure().hasMessageContaining("walpost.consumers.billing"));
        application.withBean(UnknownConsumer.class).run(context -> assertThat(context).getFailure().hasMessageContaining("shipping"));
        application.withBean(Routed.class).run(context -> assertThat(context).getFailure().hasMessageContaining("${"));
        application = application.withBean(Plain.class);
        application.run(context -> assertThat(context).hasNotFailed());
        for (String mistake : List.of("from-begining=false", "sweep-keep=30", "concurrency=0", "batch=0")) {
            application.withPropertyValues("walpost.consumers.billing." + mistake).run(context -> assertThat(context).hasFailed());
        }
        application.withPropertyValues("walpost.consumers.billing.data-source=second", "walpost.consumers.billing.transaction-manager=firstManager")
                .run(context -> assertThat(context).getFailure().hasMessageContaining("transaction-manager"));
        application.withPropertyValues("walpost.auto-startup=true")
                .run(context -> assertThat(context).getFailure().rootCause().hasMessageContaining("walpost/consumer.sql"));
    }

    @ParameterizedTest
    @ValueSource(strings = {"data-source=second", "transaction-manager=secondManager"})
    void usesTheNamedDatabase(String setting) throws Exception {
        String url = TestService.createSchema();
        JdbcTemplate second = TestService.connect(url);
        for (String script : List.of("walpost/outbox.sql", "walpost/consumer.sql")) {
            second.execute(new ClassPathResource(script).getContentAsString(StandardCharsets.UTF_8));
        }
        withTwoDatabases(url).withPropertyValues(BILLING, "walpost.consumers.billing." + setting, "walpost.outbox." + setting)
                .withBean(Forwarder.class).run(context -> context.getBean(OutboxTester.class).deliver(placed("1")));
        assertThat(second.queryForObject("select count(*) from processed_events p, outbox_events o where p.xmin = o.xmin", Integer.class)).isOne();
    }

    @Test
    void choosesTheOnlyManagerThatHasADataSource() {
        TestService.withJpa().withPropertyValues(BILLING).withBean(Forwarder.class).withUserConfiguration(TwoManagers.class).run(context -> {
            context.getBean(OutboxTester.class).deliver(placed("1"));
            assertThat(TestService.select(context, "select count(*) from processed_events p, outbox_events o where p.xmin = o.xmin")).containsExactly("1");
        });
    }

    static class TwoManagers {
        @Bean
        JpaTransactionManager transactionManager(EntityManagerFactory factory) {
            return new JpaTransactionManager(factory);
        }

        @Bean
        KafkaTransactionManager<String, String> kafkaTransactionManager() {
            return new KafkaTransactionManager<>(new DefaultKafkaProducerFactory<>(Map.of("transactional.id", "billing-")));
        }
    }

    @Test
    void anEnvironmentVariableConfiguresAConsumerWithAHyphen() {
        Map<String, Object> variables = Map.of("WALPOST_CONSUMERS_ORDERBILLING_BATCH", "7", "WALPOST_CONSUMERS_ORDERBILLING_KAFKA_CLIENT_RACK", "a");
        withTwoDatabases(TestService.createSchema()).withPropertyValues("walpost.consumers.order-billing.topics=orders").withBean(Plain.class)
                .withInitializer(context -> context.getEnvironment().getPropertySources()
                        .addFirst(new SystemEnvironmentPropertySource("test-systemEnvironment", variables))).run(context -> {
            assertThat(context.getBean(OutboxConsumers.class).statuses()).containsOnlyKeys("order-billing");
            WalpostProperties.Consumer settings = context.getBean(WalpostProperties.class).consumers().get("order-billing");
            assertThat(settings.batch()).isEqualTo(7);
            assertThat(settings.kafka()).containsEntry("client.rack", "a");
        });
    }

    static class Forwarder {
        @Autowired
        private Outbox outbox;

        @OutboxListener("OrderPlaced")
        void forward(OutboxMessage event) {
            outbox.emit(placed("2").withId(event.deriveId("billing/OrderPlaced")));
        }
    }
}
