"""Tells a consumer's other instances which types this one handles, so that they do not ignore those events."""

import time
from datetime import timedelta

from walpost._functions import Functions
from walpost._handlers import Handlers

# These are in seconds. The database does not count a pause of more than two minutes.
_INTERVAL = 60
GRACE = 10  # how long a reader may be late before another connection takes over

_KEEP = timedelta(minutes=5)


class StoredTypes:
    """The types of one run's handlers, which its jobs store once a minute."""

    def __init__(self, handlers: Handlers) -> None:
        self._handlers = handlers
        self._due_at: float | None = None

    def is_overdue(self) -> bool:
        """Report whether the readers have stored the types before, and are too busy to do so again."""
        return self._due_at is not None and time.monotonic() >= self._due_at + GRACE

    def store_if_due(self, sql: Functions) -> None:
        now = time.monotonic()
        if self._due_at is None or now >= self._due_at:
            with sql.database.transaction():
                sql.store_handlers(self._handlers.to_json(), _KEEP)
            self._due_at = now + _INTERVAL
