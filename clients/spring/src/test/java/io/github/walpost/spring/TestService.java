package io.github.walpost.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.awaitility.Awaitility.await;

import jakarta.persistence.Entity;
import jakarta.persistence.Id;
import jakarta.persistence.Table;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.UUID;
import org.springframework.boot.SpringBootConfiguration;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.core.env.Environment;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.orm.jpa.persistenceunit.PersistenceManagedTypes;
import org.springframework.transaction.support.TransactionTemplate;

/** The application under test. TestSpringStarter in test/contract supplies its servers. */
@SpringBootConfiguration
@EnableAutoConfiguration
class TestService {
    static final String NO_JPA = "spring.autoconfigure.exclude=org.springframework.boot.hibernate.autoconfigure.HibernateJpaAutoConfiguration,"
            + "org.springframework.boot.data.jpa.autoconfigure.DataJpaRepositoriesAutoConfiguration";
    static final String FLYWAY = "spring.flyway.locations=classpath:walpost/flyway/outbox,classpath:walpost/flyway/consumer";
    static final Duration PATIENCE = Duration.ofMinutes(2);

    record OrderPlaced(long totalAmount) {}

    @Entity
    @Table(name = "invoice")
    static class Invoice {
        @Id
        String id;
    }

    /** Limits JPA to the entities that a test names, because those of other tests need their own set-up. */
    @Bean
    static PersistenceManagedTypes entities(Environment environment) {
        return PersistenceManagedTypes.of(environment.getProperty("test.entity", Invoice.class.getName()));
    }

    static String variable(String name) {
        return Objects.requireNonNull(System.getenv(name), name + " is not set. Run TestSpringStarter in test/contract");
    }

    /** Creates an empty schema, and returns a URL that selects it. */
    static String createSchema() {
        String schema = "test_" + UUID.randomUUID().toString().replace("-", "");
        connect(variable("JDBC_URL")).execute("create schema " + schema);
        return variable("JDBC_URL") + "&currentSchema=" + schema;
    }

    static JdbcTemplate connect(String url) {
        return new JdbcTemplate(new DriverManagerDataSource(url));
    }

    /** Returns an application with JPA, on a new schema that Flyway fills. Its consumers do not start. */
    static ApplicationContextRunner withJpa() {
        return new ApplicationContextRunner().withUserConfiguration(TestService.class, OutboxTester.class).withPropertyValues(
                "spring.datasource.url=" + createSchema(), "spring.datasource.hikari.maximum-pool-size=4", FLYWAY, "spring.liquibase.enabled=false",
                "spring.jpa.hibernate.ddl-auto=create", "spring.kafka.bootstrap-servers=" + variable("KAFKA_BROKERS"), "walpost.auto-startup=false");
    }

    static ApplicationContextRunner withJdbc() {
        return withJpa().withPropertyValues(NO_JPA);
    }

    static ApplicationContextRunner with(boolean jpa) {
        return jpa ? withJpa() : withJdbc();
    }

    /** Returns a query's first column as text. */
    static List<String> select(ApplicationContext context, String query) {
        return context.getBean(JdbcTemplate.class).queryForList(query, String.class);
    }

    /** Waits until a query returns exactly these values, in any order. */
    static void awaitRows(ApplicationContext context, String query, String... values) {
        await().atMost(PATIENCE).untilAsserted(() -> assertThat(select(context, query)).containsExactlyInAnyOrder(values));
    }

    /** Stretches the failed events' back-off to an hour, for a test that counts attempts or retries by hand. */
    static void stretchBackOff(ApplicationContext context) {
        context.getBean(JdbcTemplate.class).execute("""
                create function stretch() returns trigger language plpgsql as $$
                begin new.next_attempt_at := now() + interval '1 hour'; return new; end $$;
                create trigger stretch before insert or update on parked_events for each row
                when (new.reason = 'failed' and new.next_attempt_at > now() and isfinite(new.next_attempt_at)) execute function stretch()""");
    }

    static void inTransaction(ApplicationContext context, Runnable work) {
        context.getBean(TransactionTemplate.class).executeWithoutResult(status -> work.run());
    }

    static OutboxEvent placed(String order) {
        return OutboxEvent.of("order", order, "OrderPlaced", new OrderPlaced(100));
    }
}
