package io.github.walpost.spring;

import static org.assertj.core.api.Assertions.assertThat;

import io.github.walpost.spring.TestService.OrderPlaced;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.RepeatedTest;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.data.jpa.test.autoconfigure.DataJpaTest;
import org.springframework.boot.jdbc.test.autoconfigure.AutoConfigureTestDatabase;
import org.springframework.boot.jdbc.test.autoconfigure.JdbcTest;
import org.springframework.context.annotation.Import;
import org.springframework.test.context.DynamicPropertyRegistry;
import org.springframework.test.context.DynamicPropertySource;
import org.springframework.transaction.annotation.Transactional;

/** Checks that Spring Boot's database slices have the Outbox bean, and roll its events back. */
class SliceIT {
    @Transactional
    @Import(OutboxTester.class)
    @AutoConfigureTestDatabase(replace = AutoConfigureTestDatabase.Replace.NONE)
    abstract static class Slice {
        @Autowired
        private Outbox outbox;

        @Autowired
        private OutboxTester tester;

        @DynamicPropertySource
        static void addDatabase(DynamicPropertyRegistry properties) {
            String url = TestService.createSchema();
            properties.add("spring.datasource.url", () -> url);
            properties.add("spring.datasource.hikari.maximum-pool-size", () -> 3);
        }

        @RepeatedTest(2)
        void seesOnlyItsOwnEvent() {
            outbox.emit(TestService.placed("1"));
            assertThat(tester.emitted("OrderPlaced", OrderPlaced.class)).containsExactly(new OrderPlaced(100));
        }
    }

    @Nested
    @JdbcTest(properties = {TestService.FLYWAY, "spring.liquibase.enabled=false"})
    class Jdbc extends Slice {}

    @Nested
    @DataJpaTest(properties = {TestService.FLYWAY, "spring.liquibase.enabled=false"})
    class Jpa extends Slice {}
}
