package io.github.walpost.spring;

import jakarta.persistence.Entity;
import jakarta.persistence.Id;
import jakarta.persistence.Table;
import java.util.Objects;
import java.util.UUID;
import org.springframework.boot.SpringBootConfiguration;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.ApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.transaction.support.TransactionTemplate;

/** The application under test. TestSpringStarter in test/contract supplies its servers. */
@SpringBootConfiguration
@EnableAutoConfiguration
class TestService {
    static final String NO_JPA = "spring.autoconfigure.exclude=org.springframework.boot.hibernate.autoconfigure.HibernateJpaAutoConfiguration,"
            + "org.springframework.boot.data.jpa.autoconfigure.DataJpaRepositoriesAutoConfiguration";
    static final String FLYWAY = "spring.flyway.locations=classpath:walpost/flyway/outbox,classpath:walpost/flyway/consumer";

    record OrderPlaced(long totalAmount) {}

    @Entity
    @Table(name = "invoice")
    static class Invoice {
        @Id
        String id;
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

    static void inTransaction(ApplicationContext context, Runnable work) {
        context.getBean(TransactionTemplate.class).executeWithoutResult(status -> work.run());
    }

    static OutboxEvent placed(String order) {
        return OutboxEvent.of("order", order, "OrderPlaced", new OrderPlaced(100));
    }
}
