"""A consumer's session. With an asynchronous engine, these methods run in SQLAlchemy's greenlet."""

import asyncio
import inspect
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import lru_cache
from typing import TYPE_CHECKING, Any

from sqlalchemy import Connection, Engine, event
from sqlalchemy.orm import Session, SessionTransaction
from sqlalchemy.util import await_only

from walpost._database import FAILED, IDLE, IN_TRANSACTION, Database, Handler, Rows
from walpost._event import Event

if TYPE_CHECKING:  # the module needs greenlet
    from sqlalchemy.ext.asyncio import AsyncSession

# The connections on which a handler is running.
_handling: dict[Connection, "SessionDatabase"] = {}


def execute(connection: Connection, sql: str, parameters: Sequence[object] | None = None) -> Rows:
    """Run a statement whose parameters have the style %s, with any driver."""
    if not parameters:
        result = connection.exec_driver_sql(sql, execution_options={"no_parameters": True})
    elif connection.dialect.paramstyle == "numeric_dollar":
        result = connection.exec_driver_sql(_number_parameters(sql, len(parameters)), tuple(parameters))
    else:
        result = connection.exec_driver_sql(sql, tuple(parameters))
    return result.all() if result.returns_rows else []


@lru_cache(256)
def _number_parameters(sql: str, count: int) -> str:
    return sql % tuple(f"${number + 1}" for number in range(count))


def is_autocommit(connection: Connection) -> bool:
    return bool(getattr(connection.connection.dbapi_connection, "autocommit", False))


@event.listens_for(Engine, "do_execute")
@event.listens_for(Engine, "do_executemany")
@event.listens_for(Engine, "do_execute_no_params")
def _check_statement(cursor: object, sql: str, *others: Any) -> None:
    """Pass a handler's statement to its database. A listener on each connection would cost more than a query."""
    if _handling and (database := _handling.get(getattr(others[-1], "root_connection", None))):  # type: ignore[arg-type]
        database.check_statement(sql)


class SessionDatabase(Database):
    """A new session for each transaction, so that no handler inherits another's objects, hooks or info."""

    _handlers_session: "Session | AsyncSession"
    _session: Session
    _transaction: SessionTransaction
    _connection: Connection

    def __init__(self, create_session: Callable[[], "Session | AsyncSession"]) -> None:
        self._create_session = create_session
        self._options: dict[str, Any] | None = None

    def format_upgrade_hint(self, schema: str | None) -> str:
        call = f"walpost.alembic.create_consumer_tables({f'{schema=}' if schema else ''})"
        return f"call {call} in a new revision, and run alembic upgrade head"

    @contextmanager
    def transaction(self) -> Iterator[None]:
        if self._options is None:
            self._options = self._choose_options()
        with self._open_session() as session, session.begin() as self._transaction:
            self._connection = session.connection(execution_options=self._options)
            yield

    def query(self, sql: str, parameters: Sequence[object] | None = None) -> Rows:
        return execute(self._connection, sql, parameters)

    def query_in_autocommit(self, sql: str, parameters: Sequence[object]) -> None:
        with self._open_session() as session, session.begin():
            execute(session.connection(execution_options={"isolation_level": "AUTOCOMMIT"}), sql, parameters)

    def probe(self) -> None:
        if self._connection.dialect.driver == "asyncpg":
            await_only(self._get_driver().execute("select"))

    def clear(self) -> None:
        if self._session.dispatch.before_commit:
            raise RuntimeError("the session's before_commit hook would miss the objects of earlier handlers")
        self._session.expunge_all()

    def _open_session(self) -> Session:
        session = self._handlers_session = self._create_session()
        self._session = session if isinstance(session, Session) else session.sync_session
        return self._session

    def _choose_options(self) -> dict[str, Any]:
        """Return the options of each transaction. They set the isolation level only if the default is another."""
        with self._open_session() as session, session.begin():
            connection = session.connection()
            [(level,)] = execute(connection, "show transaction_isolation")
            is_right = level == "read committed" and not is_autocommit(connection)
        return {} if is_right else {"isolation_level": "READ COMMITTED"}

    def _invoke(self, handler: Handler, event: Event) -> object:
        session, connection = self._session, self._connection
        # A commit would record the event as applied before its handler has finished.
        vars(session)["commit"] = session.flush
        vars(connection)["commit"] = self._refuse
        _handling[connection] = self
        try:
            result = handler(event, self._handlers_session)
            if self._handlers_session is not session and inspect.isawaitable(result):
                result = await_only(_await_handler(result))
            if not session.dispatch.before_commit:  # the commit flushes after that hook has seen the objects
                session.flush()
        finally:
            del vars(session)["commit"], vars(connection)["commit"], _handling[connection]
        return result

    def _get_status(self) -> int:
        connection = self._connection
        if connection.closed or connection.invalidated or not connection.in_transaction():
            return IDLE
        if not self._transaction.is_active:
            return FAILED
        if connection.dialect.driver == "asyncpg":  # it does not tell a failed transaction from an open one
            return IN_TRANSACTION if self._get_driver().is_in_transaction() else IDLE
        return int(self._get_driver().info.transaction_status)

    def _get_driver(self) -> Any:
        return self._connection.connection.driver_connection


class TestDatabase(SessionDatabase):
    """A test's session, whose isolation level and objects stay as they are."""

    @contextmanager
    def transaction(self) -> Iterator[None]:
        session = self._open_session()
        with session.begin_nested() if session.in_transaction() else session.begin() as self._transaction:
            self._connection = session.connection()
            yield


async def _await_handler(result: Any) -> object:
    """Await a handler. If it has only awaited a cancelled task, its event fails, and the consumer continues."""
    try:
        return await result
    except asyncio.CancelledError as error:
        if (task := asyncio.current_task()) and task.cancelling():
            raise
        raise RuntimeError("the handler has awaited a task that was cancelled") from error
