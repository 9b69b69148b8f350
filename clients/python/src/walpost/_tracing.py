"""Carries a trace from emit to the handler, if OpenTelemetry is installed."""

from contextlib import AbstractContextManager, nullcontext

from walpost._event import Event

try:
    from opentelemetry import trace
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator
except ImportError:
    _propagator = None
else:
    _propagator = TraceContextTextMapPropagator()

# The outbox refuses an event whose traceparent or tracestate is longer.
_MAX_LENGTH = 512
_tracer = trace.get_tracer("walpost") if _propagator else None


def current_trace() -> dict[str, str]:
    """Return traceparent and tracestate, as far as the current span has them."""
    fields: dict[str, str] = {}
    if _propagator is not None:
        _propagator.inject(fields)
    return {name: value for name, value in fields.items() if len(value) <= _MAX_LENGTH}


def handler_span(group: str, event: Event) -> AbstractContextManager[object]:
    """Return a block whose current span is a child of the event's trace context."""
    if _propagator is None or _tracer is None:
        return nullcontext()
    fields = {"traceparent": event.traceparent, "tracestate": event.tracestate}
    parent = _propagator.extract({name: value for name, value in fields.items() if value})
    attributes = {
        "messaging.system": "kafka",
        "messaging.operation.type": "process",
        "messaging.destination.name": event.topic,
        "messaging.consumer.group.name": group,
        "messaging.message.id": str(event.id),
        "walpost.event.type": event.type,
    }
    span = _tracer.start_span(f"process {event.topic}", parent, trace.SpanKind.CONSUMER, attributes)
    if not span.get_span_context().is_valid:  # without an SDK, the event's context is passed on unchanged
        if not parent:
            return nullcontext()
        span = trace.get_current_span(parent)
    return trace.use_span(span, end_on_exit=True)
