"""One consumer's transactions."""

import logging
import re
import traceback
from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack, nullcontext
from uuid import UUID

from walpost._database import Database
from walpost._errors import causes, driver_error, sqlstate
from walpost._functions import Functions, Outcomes, Record
from walpost._handlers import Handlers
from walpost._settings import Settings

logger = logging.getLogger("walpost")

# The SQLSTATEs that are not the event's fault. 25P02 means that the handler has caught a statement's error.
_OUTAGE = re.compile("(?!25P02)(08|25|40|53|55|57|58)")

Query = Callable[[Functions], Outcomes]


class Attempt:
    """One transaction that runs the handlers for the rows of a SQL function."""

    def __init__(self, sql: Functions, handlers: Handlers) -> None:
        self._sql = sql
        self._handlers = handlers
        # The last event that reached a handler. A failed commit counts as its failure.
        self.event_id: UUID | None = None
        self._committing = False
        self._lost = False

    def run(self, query: Query) -> Outcomes:
        database = self._sql.database
        with database.transaction():
            outcomes = query(self._sql)
            # A handler that ends the transaction would separate the other events' effects from their records.
            guard = self._sql.keeping_transaction if len(outcomes) > 1 else nullcontext
            try:
                for outcome, event in outcomes:
                    if outcome == "apply":
                        self.event_id = event.id
                        with guard():
                            if self._handlers.call(database, event):
                                self._sql.probe()
            except Exception:
                self._lost = database.is_lost()  # after the rollback, the framework may have another connection
                raise
            self._committing = True
        return outcomes

    def lost_connection(self, error: Exception) -> bool:
        return self._lost or (self._committing and driver_error(error) is not None and not sqlstate(error))


class Inbox:
    """Applies events on one connection, and parks those that fail. It connects again after close."""

    def __init__(
        self, connect: Callable[[], AbstractContextManager[Database]], settings: Settings, handlers: Handlers
    ) -> None:
        self._connect = connect
        self._settings = settings
        self._handlers = handlers
        self._resources = ExitStack()
        self._sql: Functions | None = None

    @property
    def sql(self) -> Functions:
        if self._sql is None:
            self._sql = Functions(self._resources.enter_context(self._connect()), self._settings)
        return self._sql

    def close(self) -> None:
        self._sql = None
        self._resources.close()

    def receive(self, position: int, record: Record) -> None:
        """Apply or park a record's events. After an exception, the record must be received again."""
        while self._process(lambda sql: sql.receive_next(position, record), record) is None:
            pass  # a failure rolls back the other events too, so the query runs again

    def retry(self) -> bool:
        """Retry one aggregate's parked events, and report whether any were due."""
        return self._process(Functions.retry_parked, None) != []

    def _process(self, query: Query, record: Record | None) -> Outcomes | None:
        """Return the outcomes of one attempt, or None if it has parked an event."""
        attempt = Attempt(self.sql, self._handlers)
        try:
            outcomes = attempt.run(query)
        except Exception as error:
            lost = attempt.lost_connection(error)
            # A retry backs off after an outage too, or an event that times out would block the other retries.
            if attempt.event_id is None or (record is not None and (lost or self._is_outage(error))):
                raise
            failure = error
        else:
            self._log_unapplied(outcomes)
            return outcomes
        if lost:
            self.close()
        self._park(attempt.event_id, failure, record)
        return None

    def _is_outage(self, error: Exception) -> bool:
        outages = tuple(self._settings.outage_exceptions)
        return bool(_OUTAGE.match(sqlstate(error))) or any(isinstance(cause, outages) for cause in causes(error))

    def _park(self, event_id: UUID, error: Exception, record: Record | None) -> None:
        with self.sql.database.transaction():
            self.sql.park_record(event_id, describe(error), record)
        logger.error("Consumer %s parked event %s for a retry", self._settings.group, event_id, exc_info=error)

    def _log_unapplied(self, outcomes: Outcomes) -> None:
        for outcome, event in outcomes:
            if outcome not in ("apply", "duplicate"):
                what = f"event {event.id} of {event.aggregate_type} {event.aggregate_id!r}"
                logger.warning("Consumer %s did not apply %s: %s", self._settings.group, what, outcome)


def describe(error: Exception) -> str:
    """Return the error's type and message. For a database's error, that omits the framework's copy of the statement."""
    wraps_driver = error.__cause__ is not None and error.__cause__ is driver_error(error)
    return "".join(traceback.format_exception_only(error.__cause__ if wraps_driver else error)).strip()
