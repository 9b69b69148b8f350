package io.github.walpost.spring;

import static io.github.walpost.spring.TestService.awaitRows;
import static io.github.walpost.spring.TestService.inTransaction;
import static io.github.walpost.spring.TestService.placed;
import static io.github.walpost.spring.TestService.select;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatIllegalStateException;

import jakarta.persistence.Entity;
import jakarta.persistence.EntityManager;
import jakarta.persistence.Id;
import jakarta.persistence.Table;
import java.io.IOException;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.flywaydb.core.Flyway;
import org.hibernate.annotations.TenantId;
import org.hibernate.context.spi.CurrentTenantIdentifierResolver;
import org.hibernate.engine.jdbc.connections.spi.AbstractDataSourceBasedMultiTenantConnectionProviderImpl;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.hibernate.autoconfigure.HibernatePropertiesCustomizer;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.util.Assert;

/** Checks interceptors, and the services with tenants that need them. */
class InterceptorIT {
    private static final ThreadLocal<String> TENANT = new ThreadLocal<>();
    private static final OutboxInterceptor SET_TENANT = (event, proceed) -> {
        TENANT.set(event.tenantId());
        try {
            proceed.run();
        } finally {
            TENANT.remove();
        }
    };

    /** Has no default tenant, so a session that opens outside the interceptor fails. */
    static class Resolver implements CurrentTenantIdentifierResolver<String>, HibernatePropertiesCustomizer {
        @Override
        public String resolveCurrentTenantIdentifier() {
            return Objects.requireNonNull(TENANT.get(), "no tenant");
        }

        @Override
        public boolean validateExistingCurrentSessions() {
            return true;
        }

        @Override
        public void customize(Map<String, Object> properties) {
            properties.put("hibernate.tenant_identifier_resolver", this);
        }
    }

    @Entity
    @Table(name = "receipt")
    static class Receipt {
        @Id
        String id;
        @TenantId
        String tenant;
    }

    static class Billing {
        volatile boolean broken = true;

        @Autowired
        private EntityManager entities;

        @OutboxListener("OrderPlaced")
        void bill(OutboxMessage event) {
            Assert.state(!broken || !event.aggregateId().equals("retried"), "broken");
            Receipt receipt = new Receipt();
            receipt.id = event.aggregateId() + event.version();
            entities.persist(receipt);
        }
    }

    private static ApplicationContextRunner withTenants(TestTopic topic) {
        return TestService.withJpa().withPropertyValues("test.entity=" + Receipt.class.getName()).withPropertyValues(topic.consumer())
                .withBean(Resolver.class).withBean(Billing.class);
    }

    @Test
    void newReleasedAndRetriedEventsGetTheirTenant() throws Exception {
        TestTopic topic = TestTopic.create(1);
        OutboxEvent duplicate = placed("new").withVersion(1).withTenantId("a");
        topic.send(duplicate, duplicate, OutboxEvent.of("order", "other", "Unknown", 1), placed("without tenant"),
                placed("retried").withVersion(1).withTenantId("b"), placed("retried").withVersion(2).withTenantId("c"),
                placed("released").withVersion(2).withTenantId("d"), placed("released").withVersion(1).withTenantId("e"));
        withTenants(topic).withBean(OutboxInterceptor.class, () -> SET_TENANT).run(context -> {
            TestService.stretchBackOff(context);
            context.getBean(OutboxConsumers.class).start();
            String receipts = "select id || ' ' || tenant from receipt";
            awaitRows(context, receipts, "new1 a", "released1 e", "released2 d");
            context.getBean(Billing.class).broken = false;
            assertThat(context.getBean(OutboxConsumers.class).parkedEvents("billing").retryAll()).isEqualTo(2);
            awaitRows(context, receipts, "new1 a", "released1 e", "released2 d", "retried1 b", "retried2 c");
            assertThat(select(context, "select aggregate_id from parked_events where resolved_at is null")).containsExactly("without tenant");
        });
    }

    /** Gives each tenant a connection whose search path has only that tenant's schema. */
    static class SchemaProvider extends AbstractDataSourceBasedMultiTenantConnectionProviderImpl<String> implements HibernatePropertiesCustomizer {
        private static final long serialVersionUID = 1;

        @Autowired
        private transient DataSource pool;

        @Override
        protected DataSource selectAnyDataSource() {
            return pool;
        }

        @Override
        protected DataSource selectDataSource(String tenant) {
            return pool;
        }

        @Override
        public Connection getConnection(String tenant) throws SQLException {
            Connection connection = super.getConnection(tenant);
            connection.setSchema(tenant);
            return connection;
        }

        @Override
        public void customize(Map<String, Object> properties) {
            properties.put("hibernate.multi_tenant_connection_provider", this);
        }
    }

    @Test
    void eachTenantMayHaveASchema() throws Exception {
        TestTopic topic = TestTopic.create(1);
        String prefix = "tenant_" + UUID.randomUUID().toString().replace("-", "");
        topic.send(placed("a").withVersion(1).withTenantId(prefix + "_a"), placed("b").withVersion(1).withTenantId(prefix + "_b"));
        withTenants(topic).withBean(OutboxInterceptor.class, () -> SET_TENANT).withBean(SchemaProvider.class)
                .withPropertyValues("walpost.consumers.billing.schema=" + prefix, "spring.jpa.hibernate.ddl-auto=none").run(context -> {
            JdbcTemplate jdbc = context.getBean(JdbcTemplate.class);
            String createTenant = "create schema %s create table receipt (id text, tenant text)";
            jdbc.execute(createTenant.formatted(prefix + "_a"));
            context.getBean(OutboxConsumers.class).start();
            awaitRows(context, "select aggregate_id from " + prefix + ".parked_events", "b");
            jdbc.execute(createTenant.formatted(prefix + "_b"));
            context.getBean(OutboxConsumers.class).parkedEvents("billing").retryAll();
            awaitRows(context, "select id from " + prefix + "_b.receipt", "b1");
            assertThat(select(context, "select id from " + prefix + "_a.receipt")).containsExactly("a1");
        });
    }

    @Test
    void refusesTenantsWithoutAnInterceptorAndBatchesWithOne() {
        ApplicationContextRunner application = withTenants(new TestTopic("orders"));
        application.run(context -> assertThat(context).getFailure().hasMessageContaining("OutboxInterceptor"));
        application.withBean(OutboxInterceptor.class, () -> SET_TENANT).withPropertyValues("walpost.consumers.billing.batch=2")
                .run(context -> assertThat(context).getFailure().hasMessageContaining("walpost.consumers.billing.batch"));
    }

    static final class Router extends AbstractRoutingDataSource {
        Router(String defaultUrl, String tenantUrl) {
            setDefaultTargetDataSource(new DriverManagerDataSource(defaultUrl));
            setTargetDataSources(Map.of("a", new DriverManagerDataSource(tenantUrl)));
            afterPropertiesSet();
        }

        @Override
        protected Object determineCurrentLookupKey() {
            return TENANT.get();
        }
    }

    static class Inserter {
        @Autowired
        private JdbcTemplate jdbc;

        @OutboxListener("OrderPlaced")
        void insert(OutboxMessage event) {
            jdbc.update("insert into effects values (?)", event.aggregateId());
        }
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aRoutingDataSourceNeedsAnInterceptor(boolean proxied) {
        String defaultUrl = TestService.createSchema();
        String tenantUrl = TestService.createSchema();
        String shared = TestService.connect(defaultUrl).queryForObject("select current_schema", String.class);
        Stream.of(defaultUrl, tenantUrl).forEach(url -> TestService.connect(url).execute("create table effects (name text)"));
        Router router = new Router(defaultUrl, tenantUrl);
        ApplicationContextRunner application = TestService.withJdbc().withPropertyValues(new TestTopic("orders").consumer("schema=" + shared))
                .withPropertyValues("spring.flyway.baseline-on-migrate=true").withBean(Inserter.class)
                .withBean(DataSource.class, () -> proxied ? new LazyConnectionDataSourceProxy(router) : router);
        application.run(context -> assertThat(context).getFailure().hasMessageContainingAll("AbstractRoutingDataSource", "OutboxInterceptor"));
        application.withBean(OutboxInterceptor.class, () -> SET_TENANT)
                .run(context -> context.getBean(OutboxTester.class).deliver(placed("routed").withTenantId("a")));
        assertThat(TestService.connect(tenantUrl).queryForList("table effects", String.class)).containsExactly("routed");
    }

    @Test
    void aTenantWithConsumersTablesOfItsOwnParksItsEventWithTheCause() throws Exception {
        String tenantUrl = TestService.createSchema();
        Flyway.configure().dataSource(tenantUrl, null, null).locations("classpath:walpost/flyway/consumer").load().migrate();
        TestTopic topic = TestTopic.create(1);
        topic.send(placed("routed").withTenantId("a"));
        TestService.withJdbc().withPropertyValues(topic.consumer()).withPropertyValues("walpost.auto-startup=true").withBean(Inserter.class)
                .withBean(DataSource.class, () -> new Router(TestService.createSchema(), tenantUrl)).withBean(OutboxInterceptor.class, () -> SET_TENANT)
                .run(context -> awaitRows(context, "select error like '%walpost.consumers.billing.schema%' from parked_events", "t"));
    }

    /** Misbehaves as the event's aggregate id says. */
    static class Misbehaving implements OutboxInterceptor {
        final List<String> seen = new CopyOnWriteArrayList<>();

        @Autowired
        private JdbcTemplate jdbc;

        @Autowired
        private TransactionTemplate transaction;

        @Override
        public void intercept(OutboxMessage event, Runnable proceed) throws IOException {
            seen.add(event.aggregateId());
            switch (event.aggregateId()) {
                case "throws" -> throw new IOException();
                case "stays" -> { }
                case "swallows" -> assertThatIllegalStateException().isThrownBy(proceed::run);
                case "wraps" -> transaction.executeWithoutResult(status -> proceed.run());
                case "forks" -> CompletableFuture.runAsync(proceed).join();
                case "throws late" -> {
                    proceed.run();
                    throw new IOException();
                }
                case "overtaken" -> {
                    if (event.version() == 2) { // as if another instance had applied it
                        CompletableFuture.runAsync(() -> jdbc.execute("select from retry_one((select min(consumer) from parked_events))")).join();
                    }
                    proceed.run();
                }
                default -> proceed.run();
            }
        }

        @OutboxListener("OrderPlaced")
        void bill(OutboxMessage event) {
            jdbc.update("insert into effects values (?)", event.aggregateId() + Objects.toString(event.version(), ""));
            Assert.state(!event.aggregateId().equals("swallows"), "broken");
            Assert.state(seen.get(seen.size() - 1).equals(event.aggregateId()), "the interceptor has seen another event");
        }
    }

    @Test
    void aMisbehavingInterceptorFailsItsEvent() throws Exception {
        TestTopic topic = TestTopic.create(1);
        topic.send(0, List.of("throws", "stays", "swallows", "wraps", "forks", "throws late", "good").stream().map(TestService::placed).toList());
        TestService.withJdbc().withPropertyValues(topic.consumer()).withBean(Misbehaving.class).run(context -> {
            context.getBean(JdbcTemplate.class).execute("create table effects (name text)");
            context.getBean(OutboxConsumers.class).start();
            awaitRows(context, "table effects", "throws late", "good");
            assertThat(select(context, "select aggregate_id from parked_events")).containsExactlyInAnyOrder("throws", "stays", "swallows", "wraps", "forks");
        });
    }

    @Test
    void theTransactionAppliesOnlyTheInterceptedEvent() {
        TestService.withJdbc().withPropertyValues(new TestTopic("orders").consumer()).withBean(Misbehaving.class).run(context -> {
            context.getBean(JdbcTemplate.class).execute("create table effects (name text)");
            OutboxTester tester = context.getBean(OutboxTester.class);
            List.of(3, 2, 1).forEach(version -> tester.deliver(placed("overtaken").withVersion(version)));
            assertThat(select(context, "table effects")).containsExactly("overtaken1");
            assertThat(select(context, "select aggregate_version from parked_events where resolved_at is null")).containsExactly("3");

            inTransaction(context, () -> assertThat(List.of(2, 1).stream().map(version -> tester.deliver(placed("joined").withVersion(version))))
                    .containsExactly("gap", "apply"));
            assertThat(select(context, "table effects")).containsExactly("overtaken1", "joined1", "joined2");
        });
    }
}
