"""Carries a trace from emit to the handler, if OpenTelemetry is installed."""

from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext

from walpost._event import Event

try:
    from opentelemetry import trace
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator
except ImportError:
    _propagator = None
else:
    _propagator = TraceContextTextMapPropagator()

# A record's partition and offset.
Place = tuple[int, int]

# The outbox refuses an event whose traceparent or tracestate is longer.
_MAX_LENGTH = 512
_tracer = trace.get_tracer("walpost") if _propagator else None


def current_trace() -> dict[str, str]:
    """Return traceparent and tracestate, as far as the current span has them."""
    fields: dict[str, str] = {}
    if _propagator is not None:
        _propagator.inject(fields)
    return {name: value for name, value in fields.items() if len(value) <= _MAX_LENGTH}


def handler_span(group: str, event: Event, place: Place | None) -> AbstractContextManager[object]:
    """Return a block whose current span is a child of the event's trace context. A parked event has no place."""
    if _propagator is None or _tracer is None:
        return nullcontext()
    fields = {"traceparent": event.traceparent, "tracestate": event.tracestate}
    parent = _propagator.extract({name: value for name, value in fields.items() if value})
    attributes: dict[str, str | int] = {
        "messaging.system": "kafka",
        "messaging.operation.name": "process",
        "messaging.operation.type": "process",
        "messaging.destination.name": event.topic,
        "messaging.consumer.group.name": group,
        "messaging.message.id": str(event.id),
        "walpost.event.type": event.type,
    }
    if place is not None:
        attributes["messaging.destination.partition.id"] = str(place[0])
        attributes["messaging.kafka.offset"] = place[1]
    links = [trace.Link(trace.get_current_span(parent).get_span_context())] if parent else None
    span = _tracer.start_span(f"process {event.topic}", parent, trace.SpanKind.CONSUMER, attributes, links)
    if span.get_span_context().is_valid:
        return _use_span(span)
    # Without an SDK, the event's context is passed on unchanged.
    return trace.use_span(trace.get_current_span(parent)) if parent else nullcontext()


@contextmanager
def _use_span(span: "trace.Span") -> Iterator[None]:
    with trace.use_span(span, end_on_exit=True):
        try:
            yield
        except Exception as error:
            kind = type(error)
            span.set_attribute("error.type", f"{kind.__module__}.{kind.__qualname__}".removeprefix("builtins."))
            raise
