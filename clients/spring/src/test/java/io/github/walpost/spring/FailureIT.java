package io.github.walpost.spring;

import static io.github.walpost.spring.TestService.awaitRows;
import static io.github.walpost.spring.TestService.select;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.catchException;

import java.sql.SQLTransientConnectionException;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.CannotCreateTransactionException;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.util.Assert;

/** Checks that each way in which a listener can spoil its transaction fails only its own event, with and without batches. */
class FailureIT {
    private static final List<String> PARKED = List.of("throws", "slow", "times out", "catches", "catches in a savepoint", "rolls back",
            "rolls back and goes on", "commits and goes on", "rollback-only", "deferred", "catches before commit", "catches before completion",
            "fails before commit");
    private static final List<String> APPLIED = List.of("flaky", "outage", "fails after commit");

    static class Careless {
        final List<String> calls = new CopyOnWriteArrayList<>();

        @Autowired
        private JdbcTemplate jdbc;

        @Autowired
        private TransactionTemplate transaction;

        @OutboxListener("OrderPlaced")
        void handle(OutboxMessage event) throws Exception {
            String name = event.aggregateId();
            calls.add(name);
            jdbc.update("insert into effects values (?)", name);
            switch (name) {
                case "throws" -> throw new IllegalStateException();
                case "flaky" -> Assert.state(Collections.frequency(calls, name) > 2, "not yet");
                case "outage" -> {
                    if (Collections.frequency(calls, name) < 6) {
                        throw new SQLTransientConnectionException();
                    }
                }
                case "slow" -> jdbc.execute("select pg_sleep(1.1); select 1 / 0");
                case "times out" -> jdbc.execute("set local statement_timeout = 10; select pg_sleep(1)");
                case "catches" -> catchError();
                case "catches in a savepoint" -> catchException(() -> jdbc.execute("savepoint a; select 1 / 0"));
                case "rolls back" -> jdbc.execute("rollback");
                case "rolls back and goes on", "commits and goes on" -> {
                    catchException(() -> jdbc.execute(name.startsWith("commits") ? "commit" : "rollback"));
                    jdbc.update("insert into effects values ('outside')");
                }
                case "rollback-only" -> transaction.executeWithoutResult(status -> status.setRollbackOnly());
                case "deferred" -> jdbc.update("insert into effects values (?)", name);
                default -> registerCallback(name);
            }
        }

        private void catchError() {
            catchException(() -> jdbc.execute("select 1 / 0"));
        }

        private void registerCallback(String name) {
            if (name.startsWith("good")) {
                return;
            }
            TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                @Override
                public void beforeCommit(boolean readOnly) {
                    if (name.equals("catches before commit")) {
                        catchError();
                    } else if (name.equals("fails before commit")) {
                        throw new CannotCreateTransactionException("Spring does not roll back after this exception");
                    }
                }

                @Override
                public void beforeCompletion() {
                    if (name.equals("catches before completion")) {
                        catchError();
                    }
                }

                @Override
                public void afterCommit() {
                    Assert.state(!name.equals("fails after commit"), "broken");
                }
            });
        }
    }

    @ParameterizedTest
    @CsvSource({"false, 1", "true, 1", "false, 4", "true, 4"})
    void onlyTheCarelessEventFails(boolean jpa, int batch) throws Exception {
        // Good events surround each careless one, so that it is amid a batch.
        List<String> names = Stream.concat(PARKED.stream(), APPLIED.stream())
                .flatMap(name -> IntStream.range(0, 8).mapToObj(n -> n == 6 ? name : "good " + name + n)).toList();
        TestTopic topic = TestTopic.create(1);
        topic.send(0, names.stream().map(TestService::placed).toList());
        TestService.with(jpa).withPropertyValues(topic.consumer("batch=" + batch)).withBean(Careless.class).run(context -> {
            context.getBean(JdbcTemplate.class).execute("create table effects (name text unique deferrable initially deferred)");
            TestService.stretchBackOff(context);
            context.getBean(OutboxConsumers.class).start();
            awaitRows(context, "select next_offset from consumer_starts", String.valueOf(names.size()));
            assertThat(select(context, "table effects")).containsExactlyInAnyOrderElementsOf(names.stream().filter(name -> !PARKED.contains(name)).toList());
            assertThat(select(context, "select aggregate_id from parked_events where reason = 'failed'")).containsExactlyInAnyOrderElementsOf(PARKED);
            List<String> calls = context.getBean(Careless.class).calls;
            int inBatch = batch > 1 ? 1 : 0;
            assertThat(Collections.frequency(calls, "slow")).isEqualTo(2 + inBatch);
            assertThat(Collections.frequency(calls, "fails after commit")).isEqualTo(1 + inBatch);
        });
    }

    /** Does what a common handler of InterruptedException and ExecutionException does. */
    static class Interrupting {
        @OutboxListener("OrderPlaced")
        void handle(OutboxMessage event) {
            if (event.aggregateId().equals("interrupts")) {
                Thread.currentThread().interrupt();
                throw new IllegalStateException();
            }
            Assert.state(!Thread.currentThread().isInterrupted(), "interrupted");
        }
    }

    @Test
    void anInterruptAffectsNeitherTheNextEventNorTheNextPoll() throws Exception {
        TestTopic topic = TestTopic.create(1);
        topic.send(TestService.placed("interrupts"), TestService.placed("same poll"));
        TestService.withJdbc().withPropertyValues(topic.consumer()).withBean(Interrupting.class).run(context -> {
            context.getBean(OutboxConsumers.class).start();
            awaitRows(context, "select next_offset from consumer_starts", "2");
            assertThat(select(context, "select aggregate_id from parked_events")).containsExactly("interrupts");
            topic.send(TestService.placed("next poll"));
            awaitRows(context, "select next_offset from consumer_starts", "3");
        });
    }
}
