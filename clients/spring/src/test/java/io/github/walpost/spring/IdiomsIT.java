package io.github.walpost.spring;

import static io.github.walpost.spring.TestService.select;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.catchException;
import static org.assertj.core.api.SoftAssertions.assertSoftly;

import java.io.IOException;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.lang.reflect.UndeclaredThrowableException;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.UUID;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.common.TopicPartition;
import org.assertj.core.api.SoftAssertions;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.context.ApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.util.ReflectionUtils;

/**
 * Runs each of the {@link Idioms} as a request, as a listener, and as a listener in a batch, and compares the rows and the callbacks.
 * It passes the records to the inbox itself, because the reader sizes its batches by the clock.
 */
class IdiomsIT {
    private static final int CALLS = 4;

    /** Calls an idiom and the probe in turn. */
    static class Caller {
        Object service;
        Method idiom;

        @OutboxListener("")
        void handle(OutboxMessage event) {
            call(Integer.parseInt(event.aggregateId()));
        }

        void call(int number) {
            Method method = number % 2 == 0 ? idiom : ReflectionUtils.findMethod(idiom.getDeclaringClass(), "probe", int.class);
            ReflectionUtils.makeAccessible(method);
            ReflectionUtils.invokeMethod(method, service, number);
        }
    }

    @ParameterizedTest
    @ValueSource(classes = {Idioms.WithJdbc.class, Idioms.WithHibernate.class})
    void aListenerHasTheEffectsOfARequest(Class<?> service) {
        boolean jpa = service == Idioms.WithHibernate.class;
        List<Method> idioms = Arrays.stream(service.getDeclaredMethods())
                .filter(method -> Modifier.isPublic(method.getModifiers()) && !method.getName().equals("probe")).toList();
        assertThat(idioms).hasSizeGreaterThan(12);
        TestService.with(jpa).withPropertyValues("test.entity=" + Idioms.Item.class.getName(), "walpost.consumers.billing.topics=orders")
                .withBean(service).withBean(Idioms.Helpers.class).withBean(Caller.class).run(context -> assertSoftly(softly -> {
            context.getBean(JdbcTemplate.class).execute("""
                    create table notes (text text primary key);
                    create table if not exists item (id integer, version bigint, tenant text, hidden boolean, amount bigint, updates integer);
                    create table if not exists item_tags (item_id integer, tags integer)""");
            context.getBean(Caller.class).service = context.getBean(service);
            for (Method idiom : idioms) {
                context.getBean(Caller.class).idiom = idiom;
                compare(context, idiom, softly);
            }
        }));
    }

    private static void compare(ApplicationContext context, Method idiom, SoftAssertions softly) {
        Idioms.Parked parked = idiom.getAnnotation(Idioms.Parked.class);
        Caller caller = context.getBean(Caller.class);
        List<String> expected = observe(context, () -> IntStream.range(0, CALLS).forEach(number -> request(caller, number)));
        if (parked != null) { // only the probes have an effect
            expected = observe(context, () -> IntStream.range(0, CALLS).filter(number -> number % 2 == 1).forEach(caller::call));
        }
        Inbox inbox = context.getBean(OutboxConsumers.class).inbox("billing");
        List<ConsumerRecord<byte[], byte[]>> records = IntStream.range(0, CALLS).mapToObj(IdiomsIT::createRecord).toList();
        Runnable alone = () -> records.forEach(record -> inbox.receive(record.offset(), record));
        Runnable together = () -> {
            Exception failure = catchException(() -> inbox.receive(new Batch(inbox, 0, records, () -> false)));
            softly.assertThat(failure != null).as("%s ends its batch: %s", idiom.getName(), failure)
                    .isEqualTo(parked != null || idiom.isAnnotationPresent(Idioms.Unbatched.class));
            if (failure != null) {
                alone.run();
            }
        };
        for (Runnable consumer : List.of(alone, together)) {
            String name = idiom.getName() + (consumer == alone ? " alone" : " in a batch");
            softly.assertThat(observe(context, consumer)).as(name).isEqualTo(expected);
            softly.assertThat(select(context, "select error from parked_events")).as(name).hasSize(parked == null ? 0 : CALLS / 2)
                    .allMatch(error -> parked != null && error.contains(parked.value()));
        }
    }

    /** Calls the service as a controller does, which answers a checked exception with an error status. */
    private static void request(Caller caller, int number) {
        try {
            caller.call(number);
        } catch (UndeclaredThrowableException e) {
            assertThat(e).hasCauseInstanceOf(IOException.class);
        }
    }

    /** Runs work on the initial rows, and returns the resulting rows and the callbacks. */
    private static List<String> observe(ApplicationContext context, Runnable work) {
        context.getBean(JdbcTemplate.class).execute("""
                delete from notes; delete from item_tags; delete from item;
                insert into item (id, version, tenant, hidden, amount, updates)
                values (1, 0, 'a', false, 100, 0), (2, 0, 'b', false, 2000, 0), (3, 0, 'b', true, 30000, 0)""");
        Inbox inbox = context.getBean(OutboxConsumers.class).inbox("billing");
        context.getBean(OutboxTester.class).resetConsumers();
        inbox.transactions().inPlain(() -> inbox.sql().openPartition(new TopicPartition("orders", 0), null, 0));
        List<String> calls = context.getBean(Idioms.Helpers.class).calls();
        calls.clear();
        work.run();
        List<String> effects = new ArrayList<>(calls);
        for (String table : List.of("notes", "item", "item_tags")) {
            effects.addAll(select(context, "select to_json(t)::text from " + table + " t order by 1"));
        }
        return effects;
    }

    private static ConsumerRecord<byte[], byte[]> createRecord(int number) {
        ConsumerRecord<byte[], byte[]> record = new ConsumerRecord<>("orders", 0, number, String.valueOf(number).getBytes(StandardCharsets.UTF_8), new byte[0]);
        record.headers().add("id", UUID.randomUUID().toString().getBytes(StandardCharsets.UTF_8));
        return record;
    }

    static class Slow {
        @OutboxListener("")
        void handle() throws InterruptedException {
            Thread.sleep(2600);
        }
    }

    @Test
    void aBatchGivesUpAfterFiveSeconds() {
        TestService.withJdbc().withPropertyValues("walpost.consumers.billing.topics=orders").withBean(Slow.class).run(context -> {
            Inbox inbox = context.getBean(OutboxConsumers.class).inbox("billing");
            inbox.transactions().inPlain(() -> inbox.sql().openPartition(new TopicPartition("orders", 0), null, 0));
            Batch batch = new Batch(inbox, 0, IntStream.range(0, 3).mapToObj(IdiomsIT::createRecord).toList(), () -> false);
            assertThat(catchException(batch::apply)).hasMessageContaining("time limit");
            assertThat(select(context, "select event_id from processed_events")).isEmpty();
        });
    }
}
