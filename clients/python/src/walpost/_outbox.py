"""The statement that writes an event. The frameworks' modules run it."""

import json
from typing import Any, NamedTuple
from uuid import UUID

from walpost._event import Encoder, EventOptions, create_event

try:
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator
except ImportError:
    _propagator = None
else:
    _propagator = TraceContextTextMapPropagator()

DEFAULT_TABLE = "outbox_events"
# The table refuses an event whose traceparent or tracestate is longer.
_MAX_TRACE_LENGTH = 512


class EmitOptions(EventOptions, total=False):
    """The keyword arguments of emit."""

    table: str


def quote_table(table: str) -> str:
    """Quote a table's name, which may have a schema."""
    return ".".join('"' + name.replace('"', '""') + '"' for name in table.split(".", 1))


class Insert(NamedTuple):
    """One event's insert, with parameters in the style %(name)s."""

    event_id: UUID
    sql: str
    parameters: dict[str, Any]


def create_insert(
    encode: Encoder, aggregate_type: str, aggregate_id: object, event_type: str, payload: object, options: EmitOptions
) -> Insert:
    """Return the insert for emit's arguments. PostgreSQL refuses JSON for a bytea column, and bytes for a jsonb one."""
    table = quote_table(options.pop("table", DEFAULT_TABLE)).replace("%", "%%")
    event = create_event(encode, aggregate_type, aggregate_id, event_type, payload, options)
    is_binary = isinstance(payload, bytes)
    headers = options.get("headers")
    trace = _current_trace()
    row = {
        "event_id": str(event.id),
        "aggregate_type": event.aggregate_type,
        "aggregate_id": event.aggregate_id,
        "aggregate_version": event.version,
        "event_type": event.type,
        "schema_version": event.schema_version,
        "payload": payload if is_binary else (event.value or b"").decode(),
        "occurred_at": event.occurred_at,
        "tenant_id": event.tenant_id,
        "traceparent": trace.get("traceparent"),
        "tracestate": trace.get("tracestate"),
        "headers": json.dumps(dict(headers)) if headers else None,
    }
    values = {column: f"%({column})s" for column in row}
    values["payload"] = f"cast(%(payload)s as {'bytea' if is_binary else 'json'})"
    return Insert(event.id, f"insert into {table} ({', '.join(values)}) values ({', '.join(values.values())})", row)


def _current_trace() -> dict[str, str]:
    """Return traceparent and tracestate, as far as OpenTelemetry's current span has them."""
    fields: dict[str, str] = {}
    if _propagator is not None:
        _propagator.inject(fields)
    return {name: value for name, value in fields.items() if len(value) <= _MAX_TRACE_LENGTH}
