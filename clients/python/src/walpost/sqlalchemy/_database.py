"""A consumer's connection. With an asynchronous engine, these methods run in SQLAlchemy's greenlet."""

import asyncio
import inspect
import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, nullcontext, suppress
from contextvars import Context, copy_context
from functools import lru_cache, partial
from typing import Any

from sqlalchemy import Connection, Engine, Transaction, event
from sqlalchemy.exc import InvalidRequestError, UnboundExecutionError
from sqlalchemy.orm import Session
from sqlalchemy.util import await_only, greenlet_spawn

from walpost._database import IDLE, IN_TRANSACTION, READ_ONLY, Database, Handler, Rows
from walpost._errors import sqlstate
from walpost._event import Event
from walpost.sqlalchemy._binds import connect_writer, find_writer
from walpost.sqlalchemy._joined import JoinedSession
from walpost.sqlalchemy._sessions import Factory, create_session

_READS = re.compile(r"[\s(]*(select|set|show)\b", re.IGNORECASE)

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
    """A plain connection for each transaction, and a new session for each handler.

    With a context, the engine is looked up there, because the consumer's threads do not inherit one.
    """

    _savepoint = "session.begin_nested()"
    _connection: Connection
    _transaction: Transaction

    def __init__(self, factory: Factory, context: Context | None = None, *, may_lower_isolation: bool = True) -> None:
        super().__init__(may_lower_isolation)
        self._factory = factory
        self._context = context
        self._options: dict[str, Any] | None = None
        self._has_begin_hooks = False
        self._running: JoinedSession | None = None
        self._finished: list[JoinedSession] = []

    def format_upgrade_hint(self, schema: str | None) -> str:
        call = f"walpost.alembic.create_consumer_tables({f'{schema=}' if schema else ''})"
        return f"call {call} in a new revision, and run alembic upgrade head"

    @contextmanager
    def transaction(self) -> Iterator[None]:
        if self._options is None:
            self._options = self._choose_options()
        with self._connect(self._options) as self._connection:
            with self._discarding_sessions(), self._connection.begin() as self._transaction:
                yield
            self._release_sessions(self._connection)

    def query(self, sql: str, parameters: Sequence[object] | None = None) -> Rows:
        return execute(self._connection, sql, parameters)

    def query_in_autocommit(self, sql: str, parameters: Sequence[object]) -> None:
        with self._connect({"isolation_level": "AUTOCOMMIT"}) as connection, connection.begin():
            execute(connection, sql, parameters)

    def check_statement(self, sql: object) -> None:
        super().check_statement(sql)
        if self._running is not None and not _READS.match(str(sql)):
            self._running.has_written = True

    def clear(self) -> None:
        if self._has_begin_hooks:
            raise RuntimeError("what an after_begin hook sets for one handler would reach the next")

    def is_reusable(self) -> bool:
        return True  # each transaction takes its connection from the pool, as a request does

    def _get_own_driver(self) -> object:
        connection = self._connection
        return None if connection.in_nested_transaction() or connection.dispatch.commit else self._get_driver()

    def _find_engine(self) -> tuple[Session, Engine]:
        return (copy_context() if self._context is None else self._context.copy()).run(find_engine, self._factory)

    @contextmanager
    def _connect(self, options: dict[str, Any]) -> Iterator[Connection]:
        session, engine = self._find_engine()
        self._has_begin_hooks |= bool(session.dispatch.after_begin or engine.dispatch.begin)
        with engine.connect() as connection:
            try:
                yield connection.execution_options(**options) if options else connection
            except Exception as error:
                if sqlstate(error) == READ_ONLY and not connection.closed:
                    connection.invalidate()
                raise

    def _choose_options(self) -> dict[str, Any]:
        """Return the options of each transaction. They set the isolation level only if the default is another."""
        session, _ = self._find_engine()
        chosen = getattr(session, "execution_options", {}).get("isolation_level")
        with self._connect({"isolation_level": chosen} if chosen else {}) as connection:
            [(level,)] = execute(connection, "show transaction_isolation")
            is_right = level == "read committed" and not chosen and not is_autocommit(connection)
        self.check_isolation(level)
        return {} if is_right else {"isolation_level": "READ COMMITTED"}

    @contextmanager
    def _discarding_sessions(self) -> Iterator[None]:
        try:
            yield
        except BaseException:
            while self._finished:
                self._finished.pop().discard()
            raise

    def _release_sessions(self, connection: Connection) -> None:
        while self._finished:
            self._finished.pop(0).release(connection)

    def _invoke(self, handler: Handler, event: Event) -> object:
        connection = self._connection
        vars(connection).update(begin=self._refuse_begin, connect=self._refuse_begin)
        _handling[connection] = self
        try:
            with (
                self._refusing(connection, "commit"),
                self._refusing(connection.connection, "commit"),
                self._refusing(self._get_driver(), "commit"),
            ):
                if connection.dialect.is_async:
                    return await_only(_run_in_task(partial(self._run_handler, handler, event)))
                return self._run_handler(handler, event)
        finally:
            self._running = None
            del vars(connection)["begin"], vars(connection)["connect"], _handling[connection]

    def _refuse_begin(self) -> None:
        self._require_open()
        raise RuntimeError(
            "in a handler, session.get_bind() returns the consumer's connection, whose transaction has begun: "
            "run the statements on session.connection(), and use session.begin_nested() for a savepoint"
        )

    def _run_handler(self, handler: Handler, event: Event) -> object:
        def handle(session: object) -> object:
            result = handler(event, session)
            return await_only(result) if self._connection.dialect.is_async and inspect.isawaitable(result) else result

        joined = self._running = JoinedSession(self._factory, self._connection, self._require_open)
        result = joined.run(handle)
        self._finished.append(joined)
        self._has_begin_hooks |= joined.has_begin_hooks
        return result

    def _require_open(self) -> None:
        """Fail unless the transaction is open. A failed one is, because a rollback to a savepoint can follow."""
        if self._get_status() == IDLE:
            self._refuse()

    def _get_status(self) -> int:
        connection = self._connection
        if connection.closed or connection.invalidated or not self._transaction.is_active:
            return IDLE
        if self._running is not None and self._running.is_rolled_back:
            return IDLE
        if connection.dialect.driver == "asyncpg":  # it does not tell a failed transaction from an open one
            return IN_TRANSACTION if self._get_driver().is_in_transaction() else IDLE
        return int(self._get_driver().info.transaction_status)

    def _get_driver(self) -> Any:
        return self._connection.connection.driver_connection


class TestDatabase(SessionDatabase):
    """A savepoint on the connection of a test's session, whose isolation level stays as it is."""

    def __init__(self, session: Session, factory: Factory, *, may_lower_isolation: bool = True) -> None:
        super().__init__(factory, may_lower_isolation=may_lower_isolation)
        self._session = session

    @contextmanager
    def transaction(self) -> Iterator[None]:
        with self._discarding_sessions(), self._borrow_connection() as self._connection:
            with self._connection.begin_nested() as self._transaction:
                yield
        if self._finished:
            with self._borrow_connection() as connection:
                self._release_sessions(connection)
                self._refresh_objects()

    def call(self, handler: Handler, event: Event) -> object:
        """Also refuse the isolation level of the consumer's engine, as far as it is known without a connection."""
        with suppress(UnboundExecutionError):  # a test need not configure the consumer's sessionmaker
            session, engine = self._find_engine()
            options = {**engine.get_execution_options(), **getattr(session, "execution_options", {})}
            level = options.get("isolation_level") or getattr(engine.dialect, "_on_connect_isolation_level", None)
            self.check_isolation(str(level).lower().replace("_", " "))
        return super().call(handler, event)

    @contextmanager
    def _borrow_connection(self) -> Iterator[Connection]:
        """Flush the session, and yield its connection. If it had no transaction, commit without expiring objects."""
        session = self._session
        expires = session.expire_on_commit
        session.expire_on_commit = False
        try:
            with nullcontext() if session.in_transaction() else session.begin():
                session.flush()
                yield connect_writer(session)
        finally:
            session.expire_on_commit = expires

    def _refresh_objects(self) -> None:
        """Load the objects again. An AsyncSession could not load an expired attribute when the test reads it."""
        session = self._session
        for instance in list(session):
            try:
                session.refresh(instance)
            except InvalidRequestError:  # the handler has deleted its row
                if instance in session:
                    session.expunge(instance)


def find_engine(factory: Factory) -> tuple[Session, Engine]:
    """Return a new session, and the engine through which it writes."""
    session = create_session(factory).sync
    return session, find_writer(session).engine


async def _run_in_task(function: Callable[[], object]) -> object:
    """Run a handler in a task of its own. If it has only awaited a cancelled task, only its event fails."""
    try:
        return await asyncio.create_task(greenlet_spawn(function))
    except asyncio.CancelledError as error:
        if (task := asyncio.current_task()) and task.cancelling():
            raise
        raise RuntimeError("the handler has awaited a task that was cancelled") from error
