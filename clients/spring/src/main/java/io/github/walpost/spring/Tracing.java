package io.github.walpost.spring;

import io.github.walpost.spring.ConsumerSql.Row;
import io.micrometer.common.KeyValues;
import io.micrometer.observation.Observation;
import io.micrometer.observation.ObservationRegistry;
import io.micrometer.observation.transport.ReceiverContext;
import io.micrometer.tracing.Tracer;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import java.util.Optional;
import org.apache.kafka.common.header.Header;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.util.ClassUtils;
import org.springframework.util.StringUtils;
import org.springframework.util.function.SingletonSupplier;

/** Carries a trace from emit to the listeners, with Micrometer Tracing or with OpenTelemetry alone. */
final class Tracing {
    private static final boolean MICROMETER = ClassUtils.isPresent("io.micrometer.tracing.Tracer", Tracing.class.getClassLoader());
    private static final boolean OPENTELEMETRY = ClassUtils.isPresent("io.opentelemetry.api.trace.Span", Tracing.class.getClassLoader());

    private final SingletonSupplier<ObservationRegistry> registry;
    private final @Nullable MicrometerTracer tracer;

    /** The beans are looked up at their first use, so that they may depend on the Outbox. */
    Tracing(BeanFactory beans) {
        this.registry = SingletonSupplier.of(() -> beans.getBeanProvider(ObservationRegistry.class).getIfUnique(() -> ObservationRegistry.NOOP));
        this.tracer = MICROMETER ? new MicrometerTracer(beans) : null;
    }

    /** Returns traceparent and tracestate, as far as the current span has them. */
    Map<String, String> currentFields() {
        Map<String, String> fields = OPENTELEMETRY ? TraceContext.current() : Map.of();
        return fields.isEmpty() ? micrometerTraceparent().map(parent -> Map.of("traceparent", parent)).orElse(fields) : fields;
    }

    private Optional<String> micrometerTraceparent() {
        return tracer == null ? Optional.empty() : tracer.traceparent();
    }

    /** Starts a listener's observation as a child of the event's trace context, and makes it current. */
    Span start(String consumer, Row row) {
        OutboxMessage event = row.message();
        Observation observation = Observation.createNotStarted("walpost.listener", () -> toContext(row), registry.obtain())
                .contextualName("process " + event.topic())
                .lowCardinalityKeyValue("consumer", consumer)
                .lowCardinalityKeyValue("event.type", event.type())
                .highCardinalityKeyValues(toAttributes(consumer, row))
                .start();
        Observation.Scope scope = observation.openScope();
        if (!OPENTELEMETRY || micrometerTraceparent().isPresent()) {
            return new Span(observation, scope::close);
        }
        Runnable restore = TraceContext.makeCurrent(row.trace());
        return new Span(observation, () -> {
            restore.run();
            scope.close();
        });
    }

    /** Returns a span's attributes, as OpenTelemetry's messaging conventions name them. They are not tags of the timer. */
    private static KeyValues toAttributes(String consumer, Row row) {
        KeyValues attributes = KeyValues.of("messaging.system", "kafka", "messaging.operation.name", "process", "messaging.operation.type", "process",
                "messaging.destination.name", row.message().topic(), "messaging.consumer.group.name", consumer,
                "messaging.message.id", row.message().id().toString(), "walpost.event.type", row.message().type());
        return row.record() == null ? attributes : attributes.and("messaging.destination.partition.id", String.valueOf(row.record().partition()),
                "messaging.kafka.offset", String.valueOf(row.record().offset()));
    }

    private static ReceiverContext<Row> toContext(Row row) {
        ReceiverContext<Row> context = new ReceiverContext<>(Tracing::readField);
        context.setCarrier(row);
        return context;
    }

    /** Returns a propagated field. The W3C's come from the SQL, which has removed a header converter's JSON. */
    private static @Nullable String readField(Row row, String name) {
        Header header = row.message().headers().lastHeader(name);
        return row.trace().getOrDefault(name, header == null || header.value() == null ? null : new String(header.value(), StandardCharsets.UTF_8));
    }

    /** A started observation. */
    static final class Span {
        private final Observation observation;
        private @Nullable Runnable closeScope;

        private Span(Observation observation, Runnable closeScope) {
            this.observation = observation;
            this.closeScope = closeScope;
        }

        /** Ends the span's time as the thread's current one. */
        void leave() {
            if (closeScope != null) {
                closeScope.run();
                closeScope = null;
            }
        }

        void end(@Nullable Throwable failure) {
            leave();
            if (failure != null) {
                observation.highCardinalityKeyValue("error.type", failure.getClass().getName()).error(failure);
            }
            observation.stop();
        }
    }

    /** Reads Micrometer's current span, such as Brave's. It is a class of its own because that dependency is optional. */
    private static final class MicrometerTracer {
        private final SingletonSupplier<Tracer> tracer;

        MicrometerTracer(BeanFactory beans) {
            this.tracer = SingletonSupplier.of(() -> beans.getBeanProvider(Tracer.class).getIfUnique(() -> Tracer.NOOP));
        }

        Optional<String> traceparent() {
            return Optional.ofNullable(tracer.obtain().currentTraceContext().context())
                    .filter(span -> StringUtils.hasText(span.traceId()) && !span.traceId().matches("0+"))
                    .map(span -> "00-" + "0".repeat(32 - span.traceId().length()) + span.traceId() + "-" + span.spanId()
                            + (Boolean.TRUE.equals(span.sampled()) ? "-01" : "-00"));
        }
    }
}
