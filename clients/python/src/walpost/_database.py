"""What a consumer needs from a framework."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from typing import Any

from walpost._event import Event

Handler = Callable[..., object]
Rows = Sequence[Sequence[Any]]


class Database(ABC):
    """One thread's connection, through its framework."""

    # What to run if the consumer's tables are missing or too old.
    upgrade_hint: str

    @abstractmethod
    def transaction(self) -> AbstractContextManager[object]:
        """Return a READ COMMITTED transaction, or a savepoint if a test already has a transaction."""

    @abstractmethod
    def query(self, sql: str, parameters: Sequence[object] | None = None) -> Rows:
        """Run a statement in the current transaction. Without parameters, a percent sign has no meaning."""

    def query_in_autocommit(self, sql: str, parameters: Sequence[object]) -> None:
        """Run a statement outside a transaction."""
        self.query(sql, parameters)

    @abstractmethod
    def call(self, handler: Handler, event: Event) -> object:
        """Call a handler in the current transaction, flush its changes, and return its result."""

    @abstractmethod
    def is_lost(self) -> bool:
        """Report whether the current transaction has lost its connection."""
