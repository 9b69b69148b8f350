"""The statements that write an event. The frameworks' modules run them."""

import json
from collections.abc import Hashable
from typing import Any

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

# Whether the payload column is bytea, by database and table.
_is_binary: dict[tuple[Hashable, str], bool] = {}

Statement = tuple[str, dict[str, Any]]


class EmitOptions(EventOptions, total=False):
    """The keyword arguments of emit."""

    table: str


def quote_table(table: str) -> str:
    """Quote a table's name, which may have a schema."""
    return ".".join('"' + name.replace('"', '""') + '"' for name in table.split(".", 1))


class Insert:
    """One event's insert, with parameters in the style %(name)s.

    The first insert into a table needs the type of its payload column: run column_query, and pass its result to learn.
    """

    def __init__(
        self,
        database: Hashable,
        encode: Encoder,
        aggregate_type: str,
        aggregate_id: object,
        event_type: str,
        payload: object,
        options: EmitOptions,
    ) -> None:
        self._table = quote_table(options.pop("table", DEFAULT_TABLE))
        self._key = (database, self._table)
        self.event = create_event(encode, aggregate_type, aggregate_id, event_type, payload, options)
        self._headers = options.get("headers")

    def column_query(self) -> Statement | None:
        if self._key in _is_binary:
            return None
        sql = """select bool_or(atttypid = 'bytea'::regtype) from pg_attribute
                  where attrelid = cast(cast(%(table)s as text) as regclass) and attname = 'payload'"""
        return sql, {"table": self._table}

    def learn(self, is_binary: bool) -> None:
        _is_binary[self._key] = is_binary

    def statement(self) -> Statement:
        event = self.event
        trace = _current_trace()
        row = {
            "event_id": str(event.id),
            "aggregate_type": event.aggregate_type,
            "aggregate_id": event.aggregate_id,
            "aggregate_version": event.version,
            "event_type": event.type,
            "schema_version": event.schema_version,
            "payload": event.value if _is_binary[self._key] else _to_text(event.value or b""),
            "occurred_at": event.occurred_at,
            "tenant_id": event.tenant_id,
            "traceparent": trace.get("traceparent"),
            "tracestate": trace.get("tracestate"),
            "headers": json.dumps(dict(self._headers)) if self._headers else None,
        }
        values = ", ".join(f"%({column})s" for column in row)
        return f"insert into {self._table.replace('%', '%%')} ({', '.join(row)}) values ({values})", row


def _to_text(payload: bytes) -> str:
    try:
        return payload.decode()
    except UnicodeDecodeError as error:
        raise ValueError("the payload is not UTF-8, so the outbox needs a bytea column for it") from error


def _current_trace() -> dict[str, str]:
    """Return traceparent and tracestate, as far as OpenTelemetry's current span has them."""
    fields: dict[str, str] = {}
    if _propagator is not None:
        _propagator.inject(fields)
    return {name: value for name, value in fields.items() if len(value) <= _MAX_TRACE_LENGTH}
