"""What a consumer needs from a framework."""

import re
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from contextvars import copy_context
from typing import Any

from walpost._errors import ConsumerStoppedError
from walpost._event import Event

Handler = Callable[..., object]
Rows = Sequence[Sequence[Any]]

# These are libpq's transaction statuses.
IDLE = 0
IN_TRANSACTION = 2
FAILED = 3

# READ_ONLY is the SQLSTATE of a write on a read-only connection, which stays so after a failover has ended.
READ_ONLY = "25006"

# _ALLOW_COMMIT closes the cursor of the SQL function walpost_forbid_commit, which fails any commit before it.
_ALLOW_COMMIT = 'close "a handler must not commit or roll back"'
# The usual ways to end a transaction are also refused before they reach the server, because the cursor ends with the
# transaction, and a handler that went on could commit the rest of its work.
_ENDS_TRANSACTION = re.compile(
    r"(^\s*end|(^|;)\s*(commit|rollback|abort))(\s+(work|transaction|and|no|chain))*\s*(;\s*)?$", re.IGNORECASE
)
# These statements leave something on the connection, which a request would close.
_OUTLIVES_TRANSACTION = re.compile(
    r"(^|;)\s*(set\s+(?!\s|(local|constraints|transaction)\b)|create\s+temp(?![^;]*on\s+commit\s+drop))"
    r"|set_config\s*\([^;]*?,\s*false\s*\)|advisory_lock(_shared)?\s*\(",
    re.IGNORECASE,
)


class Database(ABC):
    """One worker's connection, through its framework."""

    # How a handler opens a savepoint in this framework.
    _savepoint: str

    def __init__(self, may_lower_isolation: bool = True) -> None:
        self._may_lower_isolation = may_lower_isolation
        self._refused = False
        self._has_leftovers = False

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
        """Call a handler in the current transaction, and return its result. Fail unless the transaction can commit.

        The handler gets a copy of the context, so that a variable such as its tenant does not reach the next one.
        """
        self._refused = False
        result = copy_context().run(self._invoke, handler, event)
        status = self._get_status()
        if status == FAILED:
            raise RuntimeError(
                "the handler has caught a database error, or has marked its transaction for a rollback: "
                f"to undo a part of its work, use {self._savepoint}"
            )
        if self._refused or status != IN_TRANSACTION:
            self._refuse()
        return result

    def check_isolation(self, level: str) -> None:
        """Refuse to lower the application's isolation level, on which its handlers may rely, without its consent."""
        if level in ("repeatable read", "serializable") and not self._may_lower_isolation:
            raise ConsumerStoppedError(
                f"the connection's isolation level is {level}, but handlers run at read committed: "
                "lock the rows that a handler reads and then changes, and pass read_committed=True to the consumer"
            )

    def check_statement(self, sql: object) -> None:
        """Refuse a handler's statement that would end the transaction, or would run after its end."""
        if self._get_status() == IDLE or (isinstance(sql, str) and _ENDS_TRANSACTION.search(sql)):
            self._refuse()
        if isinstance(sql, str) and _OUTLIVES_TRANSACTION.search(sql):
            self._has_leftovers = True

    def finish(self) -> None:
        """Let the transaction commit, or fail if a handler has spoilt it. No statement may follow in its block."""
        # Only psycopg 3 has this attribute, and sends no second COMMIT. With 0, it would prepare the two statements.
        can_commit = getattr(self._get_own_driver(), "prepare_threshold", 0) != 0
        self.query(f"{_ALLOW_COMMIT}; commit" if can_commit else _ALLOW_COMMIT)

    def clear(self) -> None:  # noqa: B027
        """Fail a batch before its next handler, if handlers must not share a transaction."""

    def is_reusable(self) -> bool:
        """Report whether another transaction can follow on this connection."""
        return not self._has_leftovers

    def _get_own_driver(self) -> object:
        """Return the driver's connection if the transaction is the consumer's, and no hook runs before its commit."""
        return None

    @contextmanager
    def _refusing(self, connection: object, *methods: str) -> Iterator[None]:
        """Refuse a connection's methods during the block. A connection written in C, as psycopg2's, cannot."""
        attributes = getattr(connection, "__dict__", {})
        usual = {name: attributes[name] for name in methods if name in attributes}
        attributes.update(dict.fromkeys(methods, self._refuse))
        try:
            yield
        finally:
            for name in methods:
                del attributes[name]
            attributes.update(usual)

    def _refuse(self) -> None:
        """Raise an error in the handler, whose event fails even if it catches that error."""
        self._refused = True
        raise RuntimeError(
            "the handler has ended its transaction, which only the consumer may do: "
            f"to undo a part of its work, use {self._savepoint}"
        )

    @abstractmethod
    def _invoke(self, handler: Handler, event: Event) -> object:
        """Call a handler, pass its statements to check_statement, flush its changes, and return its result."""

    @abstractmethod
    def _get_status(self) -> int:
        """Return the transaction's status, as far as the framework and the driver know it without a round trip."""
