package io.github.walpost.spring;

import static io.github.walpost.spring.TestService.inTransaction;
import static io.github.walpost.spring.TestService.placed;
import static org.assertj.core.api.Assertions.assertThat;

import org.flywaydb.core.Flyway;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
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
}
