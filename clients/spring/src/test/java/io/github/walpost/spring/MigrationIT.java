package io.github.walpost.spring;

import static io.github.walpost.spring.TestService.inTransaction;
import static io.github.walpost.spring.TestService.placed;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatException;
import static org.assertj.core.api.Assertions.assertThatNoException;
import static org.assertj.core.api.Assertions.catchThrowableOfType;

import java.util.UUID;
import org.apache.kafka.common.TopicPartition;
import org.flywaydb.core.Flyway;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.ApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;

class MigrationIT {
    private static final String TABLES = "select tablename from pg_tables where schemaname = current_schema and tablename in ('outbox_events', 'parked_events')";

    @ParameterizedTest
    @ValueSource(strings = {"outbox", "consumer"})
    void flywayInstallsEachPartAloneAndAfterClean(String part) {
        TestService.withJdbc().withPropertyValues("spring.flyway.locations=classpath:walpost/flyway/" + part, "spring.flyway.clean-disabled=false").run(context -> {
            context.getBean(Flyway.class).clean();
            context.getBean(Flyway.class).migrate();
            assertThat(context.getBean(JdbcTemplate.class).queryForList(TABLES, String.class))
                    .containsExactly(part.equals("outbox") ? "outbox_events" : "parked_events");
        });
    }

    @Test
    void bothToolsRunAChangedScriptAgainAndKeepTheRows() {
        ApplicationContextRunner flyway = TestService.withJdbc();
        ApplicationContextRunner liquibase = flyway.withPropertyValues(
                "spring.flyway.enabled=false", "spring.liquibase.enabled=true", "spring.liquibase.change-log=classpath:db/changelog.yaml");
        liquibase.run(context -> {
            inTransaction(context, () -> context.getBean(Outbox.class).emit(placed("1")));
            context.getBean(JdbcTemplate.class).execute("update databasechangelog set md5sum = '9:" + "0".repeat(32) + "'");
        });
        liquibase.run(context -> assertThat(context.getBean(JdbcTemplate.class).queryForList("select exectype from databasechangelog", String.class))
                .containsExactly("RERAN", "RERAN"));
        flyway.withPropertyValues("spring.flyway.baseline-on-migrate=true").run(context -> {
            JdbcTemplate jdbc = context.getBean(JdbcTemplate.class);
            jdbc.execute("update flyway_schema_history set checksum = 0 where version is null");
            assertThat(context.getBean(Flyway.class).migrate().migrationsExecuted).isEqualTo(2);
            assertThat(jdbc.queryForList(TABLES, String.class)).hasSize(2);
            assertThat(context.getBean(OutboxTester.class).emitted()).hasSize(1);
        });
    }

    static class Listener {
        @OutboxListener("OrderPlaced")
        void handle() {}
    }

    private static String newName() {
        return "Inbox " + UUID.randomUUID();
    }

    private static ApplicationContextRunner withConsumer() {
        return TestService.withJdbc().withBean(Listener.class).withPropertyValues("walpost.consumers.billing.topics=orders");
    }

    private static void assertDeliversInto(ApplicationContext context, String schema) {
        OutboxEvent event = placed("1");
        assertThat(context.getBean(OutboxTester.class).deliver(event)).isEqualTo("apply");
        assertThat(TestService.select(context, "select event_id from " + Database.quote(schema) + ".processed_events")).contains(event.id().toString());
    }

    @Test
    void flywayInstallsIntoTheConsumersSchemaBesideTheServicesOwnTable() {
        String schema = newName();
        ApplicationContextRunner application = withConsumer().withPropertyValues("spring.flyway.baseline-on-migrate=true");
        application.withPropertyValues("spring.flyway.enabled=false")
                .run(context -> context.getBean(JdbcTemplate.class).execute("create table processed_events (message_id text)"));
        application.withPropertyValues("walpost.consumers.billing.schema=" + schema).run(context -> {
            assertDeliversInto(context, schema);
            assertThat(TestService.select(context, TABLES)).containsExactly("outbox_events");
            assertThat(context.getBean(Flyway.class).migrate().migrationsExecuted).isZero();
        });
    }

    @Test
    void theErrorsNameFlywaysDefaultSchemaAndTheirAdviceWorks() {
        String schema = "a_" + UUID.randomUUID().toString().replace("-", "");
        ApplicationContextRunner application = withConsumer().withPropertyValues("spring.flyway.default-schema=" + schema);
        application.run(context -> {
            assertThatException().isThrownBy(() -> context.getBean(OutboxConsumers.class).start())
                    .withMessageContainingAll(schema, "walpost.consumers.billing.schema");
            assertThatException().isThrownBy(() -> inTransaction(context, () -> context.getBean(Outbox.class).emit(placed("1"))))
                    .withMessageContainingAll(schema, "walpost.outbox.table");
        });
        application.withPropertyValues("walpost.consumers.billing.schema=" + schema, "walpost.outbox.table=" + schema + ".outbox_events").run(context -> {
            inTransaction(context, () -> context.getBean(Outbox.class).emit(placed("1")));
            assertDeliversInto(context, schema);
        });
    }

    @Test
    void aNewSchemaDoesNotAbandonTheOldTables() throws Exception {
        TestTopic topic = TestTopic.create(1);
        topic.send(placed("1"));
        String schema = newName();
        ApplicationContextRunner application = withConsumer().withPropertyValues(topic.consumer());
        application.withPropertyValues("walpost.auto-startup=true").run(context -> TestService.awaitRows(context, "select next_offset from consumer_starts", "1"));
        application.withPropertyValues("walpost.consumers.billing.schema=" + schema).run(context -> {
            String refusal = catchThrowableOfType(Fault.class, context.getBean(OutboxConsumers.class)::start).getMessage();
            assertThat(refusal).contains("schema " + TestService.select(context, "select current_schema").get(0), "walpost.consumers.billing.schema");
            context.getBean(JdbcTemplate.class).execute(refusal.substring(refusal.indexOf("delete from")));
            context.getBean(OutboxConsumers.class).start();
            TestService.awaitRows(context, "select next_offset from " + Database.quote(schema) + ".consumer_starts", "1");
        });
    }

    @Test
    void aSchemaOnTheSearchPathIsAcceptedWhileAnotherThreadOpensTheFirstPartition() {
        String url = TestService.createSchema();
        String schema = TestService.connect(url).queryForObject("select current_schema", String.class);
        withConsumer().withPropertyValues("spring.datasource.url=" + url).withPropertyValues(new TestTopic("orders").consumer("schema=" + schema)).run(context -> {
            ConsumerSql other = context.getBean(OutboxConsumers.class).inbox("billing").sql();
            JdbcTemplate overtaken = new JdbcTemplate(other.jdbc().getDataSource()) {
                @Override
                public <T> T queryForObject(String query, Class<T> type, Object... arguments) {
                    T result = super.queryForObject(query, type, arguments);
                    if (query.contains("consumer_starts")) {
                        other.openPartition(new TopicPartition("orders", 0), null, 0);
                    }
                    return result;
                }
            };
            assertThatNoException().isThrownBy(new ConsumerSql(overtaken, other.key(), other.name(), other.settings())::requireTables);
            assertThat(TestService.select(context, "select consumer from consumer_starts")).containsExactly("orders");
        });
    }

    @Test
    void liquibaseInstallsIntoTheSchemaOfItsProperty() {
        String schema = newName();
        ApplicationContextRunner application = withConsumer().withPropertyValues(
                "spring.flyway.enabled=false", "spring.liquibase.enabled=true", "spring.liquibase.change-log=classpath:db/changelog.yaml");
        application.run(context -> assertDeliversInto(context, TestService.select(context, "select current_schema").get(0)));
        application.withPropertyValues("walpost.consumers.billing.schema=" + schema, "spring.liquibase.parameters.walpost.schema=" + schema)
                .run(context -> assertDeliversInto(context, schema));
    }

    @Test
    void theErrorNamesTheParameterThatLiquibaseNeedsForExistingTables() {
        String url = TestService.createSchema();
        String schema = TestService.connect(url).queryForObject("select current_schema", String.class);
        String parameter = "spring.liquibase.parameters.walpost.schema=" + schema;
        ApplicationContextRunner application = withConsumer().withPropertyValues("spring.flyway.enabled=false", "spring.liquibase.enabled=true",
                "spring.liquibase.change-log=classpath:db/changelog.yaml", "spring.liquibase.url=" + url, "walpost.consumers.billing.schema=" + schema);
        application.run(context -> assertThatException().isThrownBy(() -> context.getBean(OutboxTester.class).deliver(placed("1")))
                .withMessageContaining(parameter));
        application.withPropertyValues(parameter).run(context -> assertDeliversInto(context, schema));
    }
}
