package io.github.walpost.spring;

import io.opentelemetry.api.trace.propagation.W3CTraceContextPropagator;
import io.opentelemetry.context.Context;
import java.util.HashMap;
import java.util.Map;

/** Reads OpenTelemetry's current span. It is a class of its own because that dependency is optional. */
final class TraceContext {
    private TraceContext() {}

    /** Returns traceparent and tracestate, as far as the current span has them. */
    static Map<String, String> current() {
        Map<String, String> fields = new HashMap<>();
        W3CTraceContextPropagator.getInstance().inject(Context.current(), fields, Map::put);
        fields.values().removeIf(value -> value.length() > 512); // the table would refuse the event
        return fields;
    }
}
