"""The calls of the consumer's SQL functions, which hold all rules. See docs/reference/consumer-sql.md."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any, NamedTuple
from uuid import UUID

from walpost._database import Database, Rows
from walpost._errors import ConsumerStoppedError, driver_error, sqlstate
from walpost._event import Event
from walpost._settings import Settings
from walpost._tables import CONSUMER_VERSION

_OUTDATED_STATES = {"42883", "42P01", "42703"}
_FAULT_STATES = {"22023", "0A000", "WP002"}

_RECORD = """%s, %s, %s, %s::bytea, %s::bytea, %s::text[], %s::bytea[],
             to_timestamp(nullif(%s::bigint, -1) / 1000.0), %s::boolean, %s"""
# A time that datetime cannot hold counts as unreadable.
_EVENT = """outcome, event_id::text, aggregate_type, aggregate_id, event_type, payload, aggregate_version,
            schema_version, case when occurred_at between '0001-01-03' and '9999-12-29' then occurred_at end,
            tenant_id, topic, header_names, header_values"""

Outcomes = list[tuple[str, Event]]


class Record(NamedTuple):
    """A Kafka record. Its timestamp is in milliseconds, or -1."""

    topic: str
    partition: int
    offset: int
    key: bytes | None
    value: bytes | None
    headers: Sequence[tuple[str, bytes | None]]
    timestamp: int


class Functions:
    """One consumer's calls, in the caller's transaction. An error that needs an operator is a ConsumerStoppedError."""

    def __init__(self, database: Database, settings: Settings) -> None:
        self.database = database
        self._settings = settings

    def require_version(self) -> None:
        if self.database.query("select to_regproc(%s) is null", [f"walpost_version_{CONSUMER_VERSION}"])[0][0]:
            raise self._outdated()

    def open_partition(
        self, topic: str, partition: int, group_offset: int, metadata: str, earliest: int
    ) -> tuple[int, str, str | None]:
        """Return the partition's first offset, the metadata for its commits, and a warning."""
        arguments = (self._settings.group, topic, partition, group_offset, metadata, earliest)
        offset, mark, warning = self._call("select * from open_partition(%s, %s, %s, %s, %s, %s, %s)", *arguments)[0]
        return offset, mark, warning

    def check_bookmark(self, topic: str, partition: int, position: int) -> None:
        self._call("select check_bookmark(%s, %s, %s, %s)", topic, partition, position)

    def receive_next(self, position: int, record: Record) -> Outcomes:
        return self._events(f"receive_next(%s, %s, {_RECORD})", position, *self._to_arguments(record))

    def receive_record(self, record: Record) -> Outcomes:
        return self._events(f"receive_record(%s, {_RECORD})", *self._to_arguments(record))

    def retry_parked(self) -> Outcomes:
        return self._events("retry_parked(%s)")

    def park_record(self, event_id: UUID, why: str, record: Record | None) -> None:
        arguments = (str(event_id), _to_text(why))
        if record is None:
            self._call("select park_record(%s, %s::uuid, %s)", *arguments)
        else:
            self._call(f"select park_record(%s, %s::uuid, %s, {_RECORD})", *arguments, *self._to_arguments(record))

    def reset_consumer(self) -> None:
        self._call("select reset_consumer(%s)")

    def probe(self) -> None:
        """Fail if a handler has caught a statement's error, or has violated a deferred constraint."""
        self.database.query("set constraints all immediate; set constraints all deferred")

    @contextmanager
    def keeping_transaction(self) -> Iterator[None]:
        """Fail if the block commits or rolls back.

        PostgreSQL evaluates a held cursor at the commit, which then fails. After a rollback, the cursor is missing.
        """
        cursor = '"a handler must not roll back"'
        self.database.query(
            f"declare {cursor} cursor with hold for select current_setting('a handler must not commit')"
        )
        yield
        self.database.query(f"close {cursor}")

    def sweep(self) -> None:
        arguments = [self._settings.group, self._settings.sweep_keep]
        self.database.query_in_autocommit("call sweep_consumer(%s, %s::interval)", arguments)

    def _events(self, function: str, *arguments: object) -> Outcomes:
        return [(row[0], to_event(row[1:])) for row in self._call(f"select {_EVENT} from {function}", *arguments)]

    def _call(self, sql: str, *arguments: object) -> Rows:
        """Run a statement whose first parameter is the consumer's name."""
        try:
            return self.database.query(sql, (self._settings.group, *arguments))
        except Exception as error:
            if sqlstate(error) in _OUTDATED_STATES:
                raise self._outdated() from error
            if sqlstate(error) in _FAULT_STATES:
                reason = str(driver_error(error)).partition("\nCONTEXT:")[0]  # the message and the hint
                raise ConsumerStoppedError(f"consumer {self._settings.group} has stopped: {reason}") from error
            raise

    def _outdated(self) -> ConsumerStoppedError:
        return ConsumerStoppedError(f"the consumer's tables are missing or too old: {self.database.upgrade_hint}")

    def _to_arguments(self, record: Record) -> tuple[object, ...]:
        names = [_to_text(name) for name, _ in record.headers]
        values = [value for _, value in record.headers]
        return *record[:5], names, values, record.timestamp, self._settings.from_beginning, self._settings.any_id


def to_event(row: Sequence[Any]) -> Event:
    event_id, aggregate_type, aggregate_id, event_type, value, version, schema, at, tenant, topic, names, values = row
    return Event(
        id=UUID(event_id),
        aggregate_type=aggregate_type,
        aggregate_id=aggregate_id,
        type=event_type,
        value=_to_bytes(value),
        version=version,
        schema_version=schema,
        occurred_at=at,
        tenant_id=tenant,
        topic=topic,
        headers=list(zip(names, map(_to_bytes, values), strict=True)),
    )


def _to_bytes(value: bytes | memoryview | None) -> bytes | None:
    return None if value is None else bytes(value)  # psycopg2 returns a memoryview


def _to_text(text: str) -> str:
    """Replace what PostgreSQL's text cannot hold: a NUL, and a lone surrogate."""
    return text.replace("\0", "\ufffd").encode(errors="replace").decode()
