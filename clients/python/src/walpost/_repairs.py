"""Lists, retries and skips parked events. See docs/reference/consumer-repairs.md."""

from dataclasses import dataclass
from datetime import datetime
from uuid import UUID

from walpost._database import Database, Rows
from walpost._errors import server_message, sqlstate
from walpost._functions import to_text
from walpost._tables import qualify

_REFUSALS = {"P0002": LookupError, "55000": ValueError, "22023": ValueError}

# The columns are the fields of ParkedEvent. Events that only wait for others come last.
_LIST = """
select event_id::text, value, event_type, aggregate_type, aggregate_id, aggregate_version, reason, error, attempts,
       parked_at, nullif(next_attempt_at, 'infinity')
  from {table}
 where consumer = %s and resolved_at is null
   and reason = coalesce(%s, reason) and event_type = coalesce(%s, event_type)
 order by reason in ('gap', 'held'), seq limit %s"""


@dataclass(frozen=True)
class ParkedEvent:
    """An event that has failed, or waits for an earlier one. Without a next attempt, it waits for an operator."""

    id: UUID
    payload: str
    type: str
    aggregate_type: str
    aggregate_id: str
    version: int | None
    reason: str
    error: str
    attempts: int
    parked_at: datetime
    next_attempt_at: datetime | None


def format_payload(value: bytes | memoryview | None) -> str:
    """Return a record's value as text, with escapes for the bytes that are not UTF-8."""
    return bytes(value or b"").decode(errors="backslashreplace")


class Repairs:
    """One consumer's repairs, each in a transaction. An unknown id is a LookupError, and a refusal a ValueError."""

    def __init__(self, database: Database, group: str, schema: str | None) -> None:
        self._database = database
        self._group = group
        self._schema = schema

    def list_events(self, reason: str | None, event_type: str | None, limit: int) -> list[ParkedEvent]:
        rows = self._run(_LIST.format(table=qualify(self._schema, "parked_events")), reason, event_type, max(limit, 0))
        return [ParkedEvent(UUID(event_id), format_payload(value), *others) for event_id, value, *others in rows]

    def retry_events(self, event_id: UUID | str | None, event_type: str | None = None) -> int:
        sql = f"select {qualify(self._schema, 'retry_events')}(%s, %s::uuid, %s::text)"
        return int(self._run(sql, None if event_id is None else _format_id(event_id), event_type)[0][0])

    def skip_event(self, event_id: UUID | str, why: str) -> None:
        sql = f"select 1 from {qualify(self._schema, 'skip_event')}(%s, %s::uuid, %s)"
        self._run(sql, _format_id(event_id), to_text(why))

    def _run(self, sql: str, *arguments: object) -> Rows:
        try:
            with self._database.transaction():
                return self._database.query(sql, (self._group, *arguments))
        except Exception as error:
            if refusal := _REFUSALS.get(sqlstate(error)):
                raise refusal(server_message(error)) from error
            raise


def _format_id(event_id: UUID | str) -> str:
    return str(UUID(str(event_id)))
