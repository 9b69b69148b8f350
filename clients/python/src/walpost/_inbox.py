"""One worker's transactions, and the rule for a handler's failure."""

import threading
import time
import traceback
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, ExitStack
from typing import NamedTuple
from uuid import UUID

from walpost._database import Database
from walpost._errors import causes, describe, format_failure, logger
from walpost._event import Event
from walpost._functions import Delivery, Functions, Record
from walpost._handlers import Handlers
from walpost._metrics import Metrics
from walpost._settings import Settings
from walpost._tracing import Place

# These are in seconds.
_THIRD_ATTEMPT_WITHIN = 2
_LONGEST_BATCH = 5  # a batch of unexpectedly slow handlers must not keep its locks
_TRACEBACK_INTERVAL = 60

# When each kind of error last had its traceback logged.
_traced_at: dict[object, float] = {}

Connect = Callable[[], AbstractContextManager[Database]]


class Failure(NamedTuple):
    """The error of an event's handler, or of the commit after it."""

    event: Event
    error: Exception


class Inbox:
    """Applies events on one connection, and parks those that fail. It connects again after close."""

    def __init__(self, connect: Connect, settings: Settings, handlers: Handlers, stop: threading.Event) -> None:
        self._connect = connect
        self._settings = settings
        self._handlers = handlers
        self._stop = stop
        self._metrics = Metrics(settings.group)
        self._resources = ExitStack()
        self._sql: Functions | None = None

    @property
    def sql(self) -> Functions:
        if self._sql is None:
            database = self._resources.enter_context(self._connect())
            self._sql = Functions(database, self._settings, self._handlers.to_json())
        return self._sql

    def close(self) -> None:
        self._sql = None
        self._resources.close()

    def receive(self, position: int, record: Record) -> UUID | None:
        """Apply or park a record's event, and return the id of a parked event that can follow it.

        After an exception, the record must be received again.
        """
        began = time.monotonic()
        attempts = 0
        retried = None
        place = (record.partition, record.offset)
        while isinstance(result := self._attempt(lambda sql: sql.receive_one(position, record), place), Failure):
            if self._is_outage(result.error) or self._stop.is_set():
                raise result.error
            attempts += 1
            if attempts == 1 or (attempts == 2 and time.monotonic() - began < _THIRD_ATTEMPT_WITHIN):
                retried = result
                continue
            retried = None
            with self.sql.database.transaction():
                # A restored database would otherwise hold the events that it has lost behind this one.
                self.sql.check_bookmark(record.topic, record.partition, position)
                self._park(result, record)
        assert result is not None
        if retried is not None:
            message = "Consumer %s had to try event %s again: %s"
            logger.warning(message, self._settings.group, retried.event.id, _describe_in_one_line(retried.error))
        self._report(result, time.monotonic() - began, is_logged=attempts > 0 and retried is None)
        return result.due

    def seems_ignored(self, record: Record) -> bool:
        return self._handlers.seems_ignored(record.headers)

    def receive_batch(self, position: int, records: Sequence[Record], may_call_handlers: bool = True) -> bool:
        """Apply the records in one transaction, and report whether it has committed."""
        began = time.monotonic()
        handled = 0
        try:
            sql = self.sql
            with sql.database.transaction():
                deliveries = sql.receive_batch(position, records)
                for delivery, record in zip(deliveries, records, strict=True):
                    if self._stop.is_set() or time.monotonic() - began > _LONGEST_BATCH:
                        raise TimeoutError("the consumer is stopping, or the batch takes too long")
                    if delivery.outcome == "apply" and delivery.event is not None:
                        if not may_call_handlers:
                            raise LookupError("a record that seemed to be ignored has a handler")
                        sql.database.clear()
                        self._handlers.call(sql.database, delivery.event, (record.partition, record.offset))
                        handled += 1
                if handled:
                    sql.database.finish()
        except Exception as error:
            logger.info("Consumer %s repeats a batch one by one: %s", self._settings.group, describe(error))
            self._recover()
            return False
        self._recover()
        self._metrics.count_attempts("applied", handled)
        seconds = (time.monotonic() - began) / len(records)
        for delivery in deliveries:
            self._report(delivery, seconds)
        return True

    def retry(self, due: UUID | None) -> Delivery | None:
        """Give one parked event one attempt, as Functions.retry_one chooses it. Return None if there is none.

        The event backs off at any failure, or one that always times out would block the other retries.
        """
        began = time.monotonic()
        result = self._attempt(lambda sql: sql.retry_one(due), None)
        if isinstance(result, Failure):
            with self.sql.database.transaction():
                self._park(result, None)
            result = Delivery("gap", "failed", result.event)
            self._report(result, time.monotonic() - began, is_logged=True)
        elif result is not None:
            self._report(result, time.monotonic() - began)
        return result

    def _attempt(self, query: Callable[[Functions], Delivery | None], place: Place | None) -> Delivery | Failure | None:
        """Run the query and its event's handler in one transaction. A failure outside the handler is raised."""
        sql = self.sql
        handled = None
        try:
            with sql.database.transaction():
                delivery = query(sql)
                if delivery is not None and delivery.outcome == "apply" and delivery.event is not None:
                    handled = delivery.event
                    self._handlers.call(sql.database, handled, place)
                    sql.database.finish()
        except Exception as error:
            if handled is None:
                raise
            self._metrics.count_attempts("failed", 1)
            self._recover()
            return Failure(handled, error)
        if handled is not None:
            self._recover()
            self._metrics.count_attempts("applied", 1)
        return delivery

    def _recover(self) -> None:
        if self._sql is not None and not self._sql.database.is_reusable():
            self.close()

    def _is_outage(self, error: Exception) -> bool:
        return any(isinstance(cause, tuple(self._settings.outage_exceptions)) for cause in causes(error))

    def _park(self, failure: Failure, record: Record | None) -> None:
        self.sql.park_record(failure.event.id, format_failure(failure.error), record)
        message = "Consumer %s parked event %s of %s %r for a retry: %s"
        event, error = failure
        values = (event.id, event.aggregate_type, event.aggregate_id, _describe_in_one_line(error))
        logger.error(message, self._settings.group, *values, exc_info=error if self._claim_traceback(error) else None)

    def _claim_traceback(self, error: Exception) -> bool:
        """Report whether a minute has passed since the last traceback of this class of error with these frames."""
        now = time.monotonic()
        frames = tuple((frame.f_code.co_filename, line) for frame, line in traceback.walk_tb(error.__traceback__))
        kind = (self._settings.group, type(error), frames)
        for old, at in _traced_at.copy().items():
            if now - at >= _TRACEBACK_INTERVAL:
                _traced_at.pop(old, None)
        is_new = kind not in _traced_at
        _traced_at.setdefault(kind, now)
        return is_new

    def _report(self, delivery: Delivery, seconds: float, is_logged: bool = False) -> None:
        event = delivery.event
        if event is None:
            return
        self._metrics.count_event(delivery.outcome, delivery.reason, seconds)
        if is_logged or delivery.outcome in ("apply", "duplicate"):
            return
        what = f"event {event.id} of {event.aggregate_type} {event.aggregate_id!r}"
        if delivery.outcome != "ignored":
            why = delivery.reason if delivery.outcome == "gap" else delivery.outcome
            logger.warning("Consumer %s did not apply %s: %s", self._settings.group, what, why)
        elif delivery.reason == "unhandled":
            message = "Consumer %s ignored %s, because no instance has a handler for %r any more"
            logger.warning(message, self._settings.group, what, event.type)
        else:
            self._handlers.log_ignored(event)


def _describe_in_one_line(error: Exception) -> str:
    return " ".join(describe(error).split())
