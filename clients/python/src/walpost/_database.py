"""What a consumer needs from a framework."""

import re
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from typing import Any

from walpost._event import Event

Handler = Callable[..., object]
Rows = Sequence[Sequence[Any]]

# These are libpq's transaction statuses.
IDLE = 0
IN_TRANSACTION = 2
FAILED = 3

_ENDS_TRANSACTION = re.compile(
    r"(^\s*end|(^|;)\s*(commit|rollback|abort))(\s+(work|transaction|and|no|chain))*\s*(;\s*)?$", re.IGNORECASE
)
_ENDED = "the handler has ended its transaction, which only the consumer may do"


class Database(ABC):
    """One worker's connection, through its framework."""

    _refused = False

    @abstractmethod
    def format_upgrade_hint(self, schema: str | None) -> str:
        """Return what to run if the consumer's tables in that schema are missing or too old."""

    @abstractmethod
    def transaction(self) -> AbstractContextManager[object]:
        """Return a READ COMMITTED transaction, or a savepoint if the caller already has a transaction."""

    @abstractmethod
    def query(self, sql: str, parameters: Sequence[object] | None = None) -> Rows:
        """Run a statement in the current transaction. Without parameters, a percent sign has no meaning."""

    def query_in_autocommit(self, sql: str, parameters: Sequence[object]) -> None:
        """Run a statement outside a transaction."""
        self.query(sql, parameters)

    def call(self, handler: Handler, event: Event) -> object:
        """Call a handler in the current transaction, and return its result. Fail unless the transaction can commit."""
        self._refused = False
        result = self._invoke(handler, event)
        status = self._get_status()
        if status == FAILED:
            raise RuntimeError("the handler has caught a database error, or has marked its transaction for a rollback")
        if self._refused or status != IN_TRANSACTION:
            raise RuntimeError(_ENDED)
        return result

    def check_statement(self, sql: object) -> None:
        """Refuse a handler's statement that would end the transaction, or would run after its end."""
        if self._get_status() == IDLE or (isinstance(sql, str) and _ENDS_TRANSACTION.search(sql)):
            self._refuse()

    def probe(self) -> None:  # noqa: B027
        """Fail if a handler has caught a statement's error that the driver's status does not show."""

    def clear(self) -> None:  # noqa: B027
        """Forget the objects of a batch's previous handler, or fail the batch if its commit would need them."""

    def is_reusable(self) -> bool:
        """Report whether another transaction can follow a failed one."""
        return True

    def _refuse(self) -> None:
        """Raise an error in the handler, whose event fails even if it catches that error."""
        self._refused = True
        raise RuntimeError(_ENDED)

    @abstractmethod
    def _invoke(self, handler: Handler, event: Event) -> object:
        """Call a handler, pass its statements to check_statement, flush its changes, and return its result."""

    @abstractmethod
    def _get_status(self) -> int:
        """Return the transaction's status, as far as the framework and the driver know it without a round trip."""
