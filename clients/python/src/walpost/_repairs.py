"""Lists, retries and skips parked events. See docs/reference/consumer-repairs.md."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from datetime import datetime
from uuid import UUID

from walpost._database import Database, Rows
from walpost._errors import server_message, sqlstate
from walpost._functions import to_text
from walpost._tables import qualify

_REFUSALS = {"P0002": LookupError, "55000": ValueError, "22023": ValueError}
_CANNOT_ASK = {"55P03", "42501", "25006"}  # a lock's timeout, a missing privilege, a read-only database

# REASONS completes a sentence whose subject is an event.
REASONS = {
    "failed": "has failed in its handler, and is retried automatically",
    "gap": "waits for an earlier version of its aggregate, and is applied after that version",
    "held": "waits for an earlier parked event of its aggregate, and is applied after that event",
    "unhandled": (
        "waits for an instance of the consumer that has its handler, and is ignored "
        "once no instance has had that handler for five minutes"
    ),
    "too_old": "is older than the consumer's record of applied events, so a retry may repeat its effect",
    "crash": "was in its handler when the consumer's process died, so a retry may crash the process again",
}
WAITING = ("gap", "held", "unhandled")  # these end without an operator, so a skip would discard a sound event
RISKY = ("too_old", "crash")

# NEXT_ATTEMPT is null for an event that no timer retries.
NEXT_ATTEMPT = "case reason when 'failed' then nullif(next_attempt_at, 'infinity') end"

# The columns are the fields of ParkedEvent. Events that only wait for others come last.
_LIST = f"""
select event_id::text, value, event_type, aggregate_type, aggregate_id, aggregate_version, reason, error, attempts,
       parked_at, {NEXT_ATTEMPT}
  from {{table}}
 where consumer = %s and resolved_at is null
   and reason = coalesce(%s, reason) and event_type = coalesce(%s, event_type)
 order by reason in ('gap', 'held', 'unhandled'), seq limit %s"""


@dataclass(frozen=True)
class ParkedEvent:
    """An event that has failed, or waits. It has a next attempt only if the consumer retries it by a timer."""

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


class _Undo(Exception):
    """Rolls back a transaction that only asks a question."""


class Repairs:
    """One consumer's repairs, each in a transaction. An unknown id is a LookupError, and a refusal a ValueError."""

    def __init__(self, database: Database, group: str, schema: str | None) -> None:
        self._database = database
        self._group = group
        self._schema = schema
        self._table = qualify(schema, "parked_events")

    def list_events(self, reason: str | None, event_type: str | None, limit: int) -> list[ParkedEvent]:
        with self._transaction():
            rows = self._query(_LIST.format(table=self._table), reason, event_type, max(limit, 0))
        return [ParkedEvent(UUID(event_id), format_payload(value), *others) for event_id, value, *others in rows]

    def retry_events(self, event_id: UUID | str | None, event_type: str | None = None, force: bool = False) -> int:
        if force and event_id is None:
            raise ValueError("force=True needs an event's id")
        chosen = None if event_id is None else _format_id(event_id)
        sql = f"select {qualify(self._schema, 'retry_events')}(%s, %s::uuid, %s::text)"
        with self._transaction():
            if chosen and not force and (reason := self._lock_reason(chosen)) in RISKY:
                raise ValueError(f"event {chosen} {REASONS[reason]}. To retry it all the same, pass force=True")
            return int(self._query(sql, chosen, event_type)[0][0])

    def skip_event(self, event_id: UUID | str, why: str) -> None:
        chosen = _format_id(event_id)
        sql = f"select 1 from {qualify(self._schema, 'skip_event')}(%s, %s::uuid, %s)"
        with self._transaction():
            if (reason := self._lock_reason(chosen)) in WAITING:
                raise ValueError(f"event {chosen} has not failed: it {REASONS[reason]}")
            self._query(sql, chosen, to_text(why))

    def explain_wait(self, event_id: UUID) -> str:
        """Return the database's message and hint on what blocks an event, or an empty string if it has none."""
        claim = qualify(self._schema, "walpost_claim_head")
        sql = f"select 1 from {self._table} e, {claim}(e, false) where e.consumer = %s and e.event_id = %s::uuid"
        try:
            with suppress(_Undo), self._database.transaction():
                self._database.query("set local lock_timeout = '500ms'")  # a handler may have the aggregate's position
                self._query(sql, str(event_id))
                raise _Undo
        except Exception as error:
            if sqlstate(error) == "55000":
                return server_message(error)
            if sqlstate(error) not in _CANNOT_ASK:
                raise
        return ""

    def _lock_reason(self, event_id: str) -> str:
        """Lock an unresolved event, and return its reason. For any other id, return an empty string."""
        sql = f"select reason, resolved_at from {self._table} where consumer = %s and event_id = %s::uuid for update"
        return next((str(reason) for reason, resolved_at in self._query(sql, event_id) if resolved_at is None), "")

    def _query(self, sql: str, *arguments: object) -> Rows:
        return self._database.query(sql, (self._group, *arguments))

    @contextmanager
    def _transaction(self) -> Iterator[None]:
        try:
            with self._database.transaction():
                yield
        except Exception as error:
            if refusal := _REFUSALS.get(sqlstate(error)):
                raise refusal(server_message(error)) from error
            raise


def _format_id(event_id: UUID | str) -> str:
    return str(UUID(str(event_id)))
