package io.github.walpost.spring;

import static io.github.walpost.spring.TestService.awaitRows;
import static io.github.walpost.spring.TestService.placed;
import static io.github.walpost.spring.TestService.select;
import static org.assertj.core.api.Assertions.assertThat;

import brave.handler.MutableSpan;
import brave.handler.SpanHandler;
import io.micrometer.observation.ObservationRegistry;
import io.micrometer.tracing.Tracer;
import io.micrometer.tracing.brave.bridge.BraveCurrentTraceContext;
import io.micrometer.tracing.brave.bridge.BravePropagator;
import io.micrometer.tracing.brave.bridge.BraveTracer;
import io.micrometer.tracing.brave.bridge.W3CPropagation;
import io.micrometer.tracing.handler.PropagatingReceiverTracingObservationHandler;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Checks that the events which a listener emits continue the trace of its own event. */
class TracingIT {
    private static final String PARENT = "5b8aa5a2d2c872e8";
    private static final String TRACES = "select aggregate_id || ' ' || coalesce(substr(traceparent, 4, 32), 'none') from outbox_events";

    static class Forwarder {
        @Autowired
        private Outbox outbox;

        @OutboxListener("OrderPlaced")
        void forward(OutboxMessage event) {
            outbox.emit(placed(event.aggregateId() + event.version()));
        }

        @OutboxListener("Late")
        void forwardBeforeCommit(OutboxMessage event) {
            TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                @Override
                public void beforeCommit(boolean readOnly) {
                    forward(event);
                }
            });
        }
    }

    private static OutboxEvent traced(OutboxEvent event, String digit) {
        return event.withHeaders(Map.of("traceparent", "00-" + digit.repeat(32) + "-" + PARENT + "-01"));
    }

    /** Returns an application whose topic has a parked event, the event that releases it, and one that is forwarded at the commit. */
    private static ApplicationContextRunner withEvents(OutboxEvent... more) throws Exception {
        TestTopic topic = TestTopic.create(1);
        topic.send(traced(placed("a").withVersion(2), "2"), traced(placed("a").withVersion(1), "1"),
                traced(OutboxEvent.of("order", "b", "Late", 1).withVersion(1), "3"));
        topic.send(more);
        return TestService.withJdbc().withPropertyValues(topic.consumer()).withPropertyValues("walpost.auto-startup=true").withBean(Forwarder.class);
    }

    @Test
    void withOpenTelemetryAlone() throws Exception {
        withEvents(placed("c").withVersion(1)).run(context ->
                awaitRows(context, TRACES, "a1 " + "1".repeat(32), "a2 " + "2".repeat(32), "b1 " + "3".repeat(32), "c1 none"));
    }

    @Test
    void withBrave() throws Exception {
        List<MutableSpan> spans = new CopyOnWriteArrayList<>();
        SpanHandler recorder = new SpanHandler() {
            @Override
            public boolean end(brave.propagation.TraceContext context, MutableSpan span, Cause cause) {
                return spans.add(span);
            }
        };
        try (brave.Tracing tracing = brave.Tracing.newBuilder().propagationFactory(new W3CPropagation()).supportsJoin(false).addSpanHandler(recorder).build()) {
            Tracer tracer = new BraveTracer(tracing.tracer(), new BraveCurrentTraceContext(tracing.currentTraceContext()));
            ObservationRegistry registry = ObservationRegistry.create();
            registry.observationConfig().observationHandler(new PropagatingReceiverTracingObservationHandler<>(tracer, new BravePropagator(tracing)));
            withEvents().withBean(Tracer.class, () -> tracer).withBean(ObservationRegistry.class, () -> registry).run(context -> {
                awaitRows(context, TRACES, "a1 " + "1".repeat(32), "a2 " + "2".repeat(32), "b1 " + "3".repeat(32));
                context.getBean(OutboxConsumers.class).stop();
                assertThat(spans).extracting(MutableSpan::parentId).containsExactly(PARENT, PARENT, PARENT);
                MutableSpan first = spans.get(0);
                String topic = first.tag("messaging.destination.name");
                assertThat(first.name()).isEqualTo("process " + topic);
                assertThat(first.kind()).isEqualTo(brave.Span.Kind.CONSUMER);
                assertThat(first.tags()).containsAllEntriesOf(Map.of("messaging.system", "kafka", "messaging.operation.type", "process",
                        "messaging.consumer.group.name", topic, "messaging.destination.partition.id", "0", "messaging.kafka.offset", "1"));
                assertThat(select(context, "select traceparent from outbox_events order by seq"))
                        .isEqualTo(spans.stream().map(span -> "00-" + span.traceId() + "-" + span.id() + "-01").toList());
            });
        }
    }
}
