"""The statement that writes an event, in walpost's table or in Debezium's. The frameworks' modules run it."""

import json
from collections.abc import Hashable
from typing import NamedTuple
from uuid import UUID

from walpost._database import Rows
from walpost._event import EventOptions, create_event
from walpost._payloads import Encoder
from walpost._tracing import current_trace

DEFAULT_TABLE = "outbox_events"

# COLUMNS_SQL returns the rows for Table. Its parameter is the table's quoted name.
COLUMNS_SQL = """select attname::text, atttypid::regtype::text from pg_attribute
                  where attrelid = to_regclass(%s) and attnum > 0 and not attisdropped"""

# The fields of an event have the names of walpost's columns.
_DEBEZIUM_COLUMNS = {
    "event_id": "id",
    "aggregate_type": "aggregatetype",
    "aggregate_id": "aggregateid",
    "event_type": "type",
    "payload": "payload",
}
# A table may lack the column of such a field while the field has this default.
_DEFAULTS = {"aggregate_version": None, "schema_version": 1, "tenant_id": None, "headers": None}
FIELDS = (*_DEBEZIUM_COLUMNS, *_DEFAULTS, "occurred_at", "traceparent", "tracestate")


class EmitOptions(EventOptions, total=False):
    """The keyword arguments of emit."""

    table: str


class Insert(NamedTuple):
    """One event's insert, with parameters in the style %s."""

    event_id: UUID
    sql: str
    parameters: tuple[object, ...]


def quote_table(table: str) -> str:
    """Quote a table's name, which may have a schema."""
    return ".".join('"' + name.replace('"', '""') + '"' for name in table.split(".", 1))


class Table:
    """An outbox table, and the column of each field that it can store."""

    def __init__(self, name: str, columns: Rows) -> None:
        types = {column: kind for column, kind in columns}
        self.name = quote_table(name)
        self.is_debeziums = "event_id" not in types and types.keys() >= set(_DEBEZIUM_COLUMNS.values())
        self.columns = {field: field for field in FIELDS if field in types or not self.is_debeziums}
        if self.is_debeziums:
            self.columns |= _DEBEZIUM_COLUMNS
        self._is_text = types.get("payload") in ("text", "character varying")
        self._inserts = {kind: self._format_insert(kind) for kind in ("json", "bytea")}

    def create_insert(
        self,
        encode: Encoder,
        aggregate_type: str,
        aggregate_id: object,
        event_type: str,
        payload: object,
        options: EventOptions,
    ) -> Insert:
        """Return the insert for emit's arguments. PostgreSQL refuses JSON for a bytea column, and bytes for jsonb."""
        event = create_event(encode, aggregate_type, aggregate_id, event_type, payload, options)
        is_binary = isinstance(payload, bytes)
        if is_binary and self._is_text:
            raise TypeError(f"the payload is bytes, but the table {self.name} stores text")
        headers = options.get("headers")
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
            "headers": json.dumps(dict(headers)) if headers else None,
            **current_trace(),
        }
        for field, default in _DEFAULTS.items():
            if field not in self.columns and row[field] != default:
                raise ValueError(f"the table {self.name} has no column {field}: put that value into the payload")
        return Insert(event.id, self._inserts["bytea" if is_binary else "json"], tuple(map(row.get, self.columns)))

    def _format_insert(self, payload_type: str) -> str:
        values = ", ".join(f"%s::{payload_type}" if field == "payload" else "%s" for field in self.columns)
        return f"insert into {self.name.replace('%', '%%')} ({', '.join(self.columns.values())}) values ({values})"


# The tables that emit has used, by their database and their name.
known_tables: dict[tuple[Hashable, str], Table] = {}


def remember_table(database: Hashable, name: str, columns: Rows) -> Table:
    """Return the table that has these columns, and add it to known_tables if it exists."""
    table = Table(name, columns)
    if columns:
        known_tables[database, name] = table
    return table
