package io.github.walpost.spring;

import io.opentelemetry.api.trace.propagation.W3CTraceContextPropagator;
import io.opentelemetry.context.Context;
import io.opentelemetry.context.propagation.TextMapGetter;
import java.util.HashMap;
import java.util.Map;
import org.jspecify.annotations.Nullable;

/** Reads and sets OpenTelemetry's current span. It is a class of its own because that dependency is optional. */
final class TraceContext {
    private TraceContext() {}

    /** Returns traceparent and tracestate, as far as the current span has them. */
    static Map<String, String> current() {
        Map<String, String> fields = new HashMap<>();
        W3CTraceContextPropagator.getInstance().inject(Context.current(), fields, Map::put);
        fields.values().removeIf(value -> value.length() > 512); // the table would refuse the event
        return fields;
    }

    /** Makes the span that the fields name current, and returns the action that undoes this. */
    static Runnable makeCurrent(Map<String, String> fields) {
        TextMapGetter<Map<String, String>> getter = new TextMapGetter<>() {
            @Override
            @SuppressWarnings("deprecation") // the method is abstract in Spring Boot 4.0's OpenTelemetry
            public Iterable<String> keys(Map<String, String> carrier) {
                return carrier.keySet();
            }

            @Override
            public @Nullable String get(Map<String, String> carrier, String key) {
                return carrier.get(key);
            }
        };
        return W3CTraceContextPropagator.getInstance().extract(Context.current(), fields, getter).makeCurrent()::close;
    }
}
