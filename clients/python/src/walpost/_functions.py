"""The calls of the consumer's SQL functions, which hold all rules. See docs/reference/consumer-sql.md."""

import sys
from collections.abc import Iterable, Sequence
from datetime import timedelta
from functools import lru_cache
from typing import Any, NamedTuple
from uuid import UUID

from walpost._database import Database, Rows
from walpost._errors import ConsumerStoppedError, server_message, sqlstate
from walpost._event import Event
from walpost._settings import Settings
from walpost._tables import CONSUMER_VERSION, qualify

_OUTDATED_STATES = {"42883", "42P01", "42703", "3F000"}
_FAULT_STATES = {"22023", "0A000", "WP002"}

# Arrays are passed as literals, which costs a fraction of a driver's conversion.
_HEADERS = "%s::text::text[], %s::text::bytea[]"
_RECORD = f"%s, %s, %s, %s::bytea, %s::bytea, {_HEADERS}, to_timestamp(nullif(%s::bigint, -1) / 1000.0)"
_BATCH = f"%s, %s, %s::text::bigint[], %s::bytea[], %s::bytea[], %s::text::integer[], {_HEADERS}, %s::text::bigint[]"
# A time that datetime cannot hold counts as unreadable.
_RESULT = """outcome, reason, event_id::text, aggregate_type, aggregate_id, event_type, aggregate_version,
  schema_version, case when occurred_at between '0001-01-03' and '9999-12-29' then occurred_at end,
  tenant_id, traceparent, tracestate"""
_FIND_SCHEMAS = "select pronamespace::regnamespace::text from pg_proc where proname = 'receive_record' order by 1"
# _FIND_OTHER_TABLES finds the readable tables of bookmarks in the search path, outside the given schema.
_FIND_OTHER_TABLES = """
select quote_ident(nspname) from pg_class c join pg_namespace n on n.oid = relnamespace
 where relname = 'consumer_starts' and nspname = any (current_schemas(false)) and nspname::text <> %s
   and has_table_privilege(c.oid, 'select')
   and exists (select from pg_attribute where attrelid = c.oid and attname = 'next_offset')"""

Headers = Sequence[tuple[str, bytes | None]]


class OutdatedTablesError(ConsumerStoppedError):
    """The consumer's tables are missing or too old, which a migration can change."""


class Record(NamedTuple):
    """A Kafka record. Its timestamp is in milliseconds, or -1."""

    topic: str
    partition: int
    offset: int
    key: bytes | None
    value: bytes | None
    headers: Headers
    timestamp: int


class Delivery(NamedTuple):
    """The database's decision on one record or parked event."""

    outcome: str
    reason: str | None  # why the event is parked, or was
    event: Event | None  # a tombstone has none
    due: UUID | None = None  # the parked event that can follow


class Opening(NamedTuple):
    """Where a partition starts, and the metadata for its commits."""

    offset: int
    mark: str
    warning: str | None
    lost_records: int


class Functions:
    """One consumer's calls, in the caller's transaction. An error that needs an operator is a ConsumerStoppedError.

    With the JSON of the instance's handlers, the database decides on the events that have none.
    After a delivery whose outcome is apply, the transaction cannot commit before Database.finish.
    """

    def __init__(self, database: Database, settings: Settings, handlers: str | None = None) -> None:
        self.database = database
        self._handlers = handlers
        self._settings = settings
        self._prefix = qualify(settings.schema, "")
        from_beginning = "null" if settings.from_beginning is None else bool(settings.from_beginning)
        # The subquery runs at most once, also for a batch.
        self._result = f"{_RESULT}, case outcome when 'apply' then (select {self._prefix}walpost_forbid_commit()) end"
        self._options = f"{from_beginning}, {bool(settings.any_id)}"

    def require_version(self) -> None:
        marker = f"{self._prefix}walpost_version_{CONSUMER_VERSION}"
        query = "select to_regproc(%s) is not null, to_regproc(%s) is not null"
        [(is_current, exists)] = self.database.query(query, [marker, f"{self._prefix}receive_record"])
        if is_current:
            return
        if not exists and (schemas := [row[0] for row in self.database.query(_FIND_SCHEMAS)]):
            raise OutdatedTablesError(
                f"the consumer's tables are in the schema {' and '.join(schemas)}, but not in "
                f"{self._settings.schema or 'the search path'}: set the consumer's schema, "
                f"or {self.database.format_upgrade_hint(self._settings.schema)}"
            )
        raise self._outdated()

    def refuse_changed_schema(self) -> None:
        """Stop a consumer that is new in its schema, but has run on the tables of the search path."""
        group, schema = self._settings.group, self._settings.schema
        if not schema or self._has_bookmark(self._prefix):
            return
        for [other] in self.database.query(_FIND_OTHER_TABLES, [schema]):
            if self._has_bookmark(f"{other}."):
                raise ConsumerStoppedError(
                    f"consumer {group} is new in the schema {schema}, but has its applied ids and parked events in the "
                    f"schema {other}. To continue with those, remove the consumer's schema setting. To give them up, "
                    f"stop its other instances, resolve its parked events in {other}, and delete its rows from "
                    f"{other}.consumer_starts"
                )

    def _has_bookmark(self, prefix: str) -> bool:
        table = f"{prefix}consumer_starts".replace("%", "%%")
        query = f"select 1 from {table} where consumer = %s and next_offset >= 0 limit 1"
        return bool(self.database.query(query, [self._settings.group]))

    def open_partition(
        self, topic: str, partition: int, group_offset: int, metadata: str, earliest: int
    ) -> Opening | None:
        """Return the partition's start, or None if another instance has locked its bookmark."""
        arguments = (self._settings.group, topic, partition, group_offset, metadata, earliest)
        rows = self._select("*", "try_open_partition(%s, %s, %s, %s, %s, %s, %s)", *arguments)
        return Opening(*rows[0]) if rows else None

    def check_bookmark(self, topic: str, partition: int, position: int) -> None:
        self._select("1", "check_bookmark(%s, %s, %s, %s)", topic, partition, position)

    def store_handlers(self, handlers: str, keep: timedelta) -> None:
        self._select("1", "store_handlers(%s, %s, %s::text::jsonb, %s::interval)", self._settings.group, handlers, keep)

    def receive_one(self, position: int | None, record: Record) -> Delivery:
        function = f"receive_one(%s, %s::bigint, {_RECORD}, {self._options}, %s::text::jsonb)"
        rows = self._select(self._result, function, position, *_to_arguments(record), self._handlers)
        return _to_delivery(rows, record.topic, record.value, record.headers)

    def receive_batch(self, position: int, records: Sequence[Record]) -> list[Delivery]:
        rows = self._select(
            self._result,
            f"receive_batch(%s, %s, {_BATCH}, {self._options}, %s::text::jsonb)",
            position,
            records[0].topic,
            records[0].partition,
            _to_array(str(record.offset) for record in records),
            [record.key for record in records],
            [record.value for record in records],
            _to_array(str(len(record.headers)) for record in records),
            *_to_header_arrays([header for record in records for header in record.headers]),
            _to_array(str(record.timestamp) for record in records),
            self._handlers,
        )
        return [_to_delivery([row], r.topic, r.value, r.headers) for row, r in zip(rows, records, strict=True)]

    def retry_one(self, due: UUID | None) -> Delivery | None:
        """Release the next event of a due event's aggregate, or with None that of any aggregate that is due."""
        columns = f"{self._result}, topic, payload, header_names, header_values"
        rows = self._select(columns, "retry_one(%s, %s::uuid, %s::text::jsonb)", due and str(due), self._handlers)
        if not rows:
            return None
        topic, value, names, values = rows[0][-4:]
        return _to_delivery(rows, topic, to_bytes(value), list(zip(names, map(to_bytes, values), strict=True)))

    def park_record(self, event_id: UUID, why: str, record: Record | None) -> None:
        arguments = (str(event_id), to_text(why))
        if record is None:
            self._select("1", "park_record(%s, %s::uuid, %s)", *arguments)
        else:
            function = f"park_record(%s, %s::uuid, %s, {_RECORD}, {self._options})"
            self._select("1", function, *arguments, *_to_arguments(record))

    def retry_events(self) -> None:
        self._select("1", "retry_events(%s)")

    def reset_consumer(self) -> None:
        self._select("1", "reset_consumer(%s)")

    def count_unapplied(self) -> Rows:
        """Return each reason, including stale, with its number of events and the age of its oldest."""
        stale = f"""select reason, sum(events)::bigint, 0 from {self._prefix}consumer_failures
                     where consumer = %s and reason = 'stale' group by reason"""
        source = f"consumer_health where consumer = %s union all {stale}"
        return self._select("reason, events, oldest_seconds", source, self._settings.group)

    def sweep(self) -> None:
        arguments = [self._settings.group, self._settings.sweep_keep]
        self.database.query_in_autocommit(f"call {self._prefix}sweep_consumer(%s, %s::interval)", arguments)

    def _select(self, columns: str, source: str, *arguments: object) -> Rows:
        """Select from a function or a view. The statement's first parameter is the consumer's name."""
        sql = sys.intern(f"select {columns} from {self._prefix}{source}")  # psycopg keeps its adapters for one object
        try:
            return self.database.query(sql, (self._settings.group, *arguments))
        except Exception as error:
            if sqlstate(error) in _OUTDATED_STATES:
                raise self._outdated() from error
            if sqlstate(error) in _FAULT_STATES:
                message = f"consumer {self._settings.group} has stopped: {server_message(error)}"
                raise ConsumerStoppedError(message) from error
            raise

    def _outdated(self) -> ConsumerStoppedError:
        hint = self.database.format_upgrade_hint(self._settings.schema)
        return OutdatedTablesError(f"the consumer's tables are missing or too old: {hint}")


def to_event(row: Sequence[Any], topic: str, value: bytes | None, headers: Headers) -> Event:
    """Return the event of a row that begins with the columns event_id to tracestate of _RESULT."""
    event_id, aggregate_type, aggregate_id, event_type, version, schema, at, tenant, traceparent, tracestate = row[:10]
    return Event(
        id=UUID(event_id),
        aggregate_type=aggregate_type,
        aggregate_id=aggregate_id,
        type=event_type,
        value=value,
        version=version,
        schema_version=schema,
        occurred_at=at,
        tenant_id=tenant,
        traceparent=traceparent,
        tracestate=tracestate,
        topic=topic,
        headers=headers,
    )


def to_bytes(value: bytes | memoryview | None) -> bytes | None:
    return None if value is None else bytes(value)  # psycopg2 returns a memoryview


def to_text(text: str) -> str:
    """Replace what PostgreSQL's text cannot hold: a NUL, and a lone surrogate."""
    return text.replace("\0", "\ufffd").encode(errors="replace").decode()


def _to_delivery(rows: Rows, topic: str, value: bytes | None, headers: Headers) -> Delivery:
    outcome, reason, *columns = rows[0]
    event = None if outcome == "tombstone" else to_event(columns, topic, value, headers)
    return Delivery(outcome, reason, event, UUID(rows[1][2]) if len(rows) > 1 else None)


def _to_arguments(record: Record) -> tuple[object, ...]:
    return *record[:5], *_to_header_arrays(record.headers), record.timestamp


def _to_header_arrays(headers: Headers) -> tuple[str, str]:
    names = [_quote_element(name) for name, _ in headers]
    values = ["null" if value is None else "\\\\x" + value.hex() for _, value in headers]
    return _to_array(names), _to_array(values)


def _to_array(elements: Iterable[str]) -> str:
    return "{" + ",".join(elements) + "}"


@lru_cache(256)
def _quote_element(text: str) -> str:
    return '"' + to_text(text).replace("\\", "\\\\").replace('"', '\\"') + '"'
