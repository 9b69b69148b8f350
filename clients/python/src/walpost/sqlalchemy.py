"""walpost for SQLAlchemy 2. A consumer needs the driver psycopg or psycopg2."""

import json
import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, Unpack
from uuid import UUID

from sqlalchemy import Connection, Engine, text
from sqlalchemy.orm import Session, scoped_session, sessionmaker

from walpost._consumer import BaseConsumer, ConsumerOptions
from walpost._database import Database, Handler, Rows
from walpost._errors import NoTransactionError
from walpost._event import Event
from walpost._outbox import DEFAULT_TABLE, EmitOptions, create_insert
from walpost._testing import BaseTester

if TYPE_CHECKING:  # the module needs greenlet
    from sqlalchemy.ext.asyncio import AsyncConnection, AsyncSession

__all__ = ["Consumer", "OutboxTester", "aemit", "emit"]


def emit(
    session: Session | scoped_session[Any] | Connection,
    aggregate_type: str,
    aggregate_id: object,
    event_type: str,
    payload: object,
    **options: Unpack[EmitOptions],
) -> UUID:
    """Flush the session, write an event in its open transaction, and return the event's id.

    The engine's json_serializer encodes the payload.
    """
    owner = session() if isinstance(session, scoped_session) else session
    if not owner.in_transaction():
        raise NoTransactionError("emit needs a transaction: put the change and emit into one session.begin()")
    connection = owner if isinstance(owner, Connection) else owner.connection()
    if getattr(connection.connection.dbapi_connection, "autocommit", False):
        raise NoTransactionError("emit needs a transaction, but the connection's isolation level is AUTOCOMMIT")
    if isinstance(owner, Session):
        owner.flush()  # locks the aggregate's row before the event is inserted
    encode = getattr(connection.dialect, "_json_serializer", None) or json.dumps  # the engine has no public accessor
    insert = create_insert(encode, aggregate_type, aggregate_id, event_type, payload, options)
    escaped = re.sub(r"(?<!:):(?=\w)", r"\\:", insert.sql)  # text() has the style :name, and works with any driver
    connection.execute(text(escaped % {name: f":{name}" for name in insert.parameters}), insert.parameters)
    return insert.event_id


async def aemit(
    session: "AsyncSession | AsyncConnection",
    aggregate_type: str,
    aggregate_id: object,
    event_type: str,
    payload: object,
    **options: Unpack[EmitOptions],
) -> UUID:
    """Write an event as emit does, in an asynchronous session."""
    return await session.run_sync(emit, aggregate_type, aggregate_id, event_type, payload, **options)


class _Database(Database):
    upgrade_hint = "call walpost.alembic.create_consumer_tables() in a new revision, and run alembic upgrade head"

    def __init__(self, session: Session) -> None:
        self._session = session
        self._connection: Connection | None = None

    @contextmanager
    def transaction(self) -> Iterator[None]:
        with self._session.begin():
            self._connection = self._session.connection(execution_options={"isolation_level": "READ COMMITTED"})
            yield
        self._session.expunge_all()  # with expire_on_commit=False, the next handler could get outdated objects

    def query(self, sql: str, parameters: Sequence[object] | None = None) -> Rows:
        connection = self._session.connection()  # fails if a handler has ended the transaction
        result = connection.exec_driver_sql(sql, tuple(parameters or ()), {"no_parameters": not parameters})
        return result.all() if result.returns_rows else []

    def query_in_autocommit(self, sql: str, parameters: Sequence[object]) -> None:
        with self._session.begin():
            self._session.connection(execution_options={"isolation_level": "AUTOCOMMIT"})
            self.query(sql, parameters)

    def call(self, handler: Handler, event: Event) -> object:
        session = self._session
        # A commit would record the transaction's later events as applied before their handlers have run.
        vars(session)["commit"] = session.flush
        try:
            result = handler(event, session)
        finally:
            del vars(session)["commit"]
        session.flush()
        return result

    def is_lost(self) -> bool:
        return self._connection is not None and self._connection.invalidated


class _TestDatabase(_Database):
    """A test's session, whose isolation level and objects stay as they are."""

    @contextmanager
    def transaction(self) -> Iterator[None]:
        with self._session.begin_nested() if self._session.in_transaction() else self._session.begin():
            yield


class Consumer(BaseConsumer[[Event, Session]]):
    """A consumer whose handlers take the event and the session. The database is an engine or a sessionmaker."""

    def __init__(self, database: Engine | Callable[[], Session], **options: Unpack[ConsumerOptions]) -> None:
        super().__init__(**options)
        self._sessions = sessionmaker(database) if isinstance(database, Engine) else database

    def _check(self) -> None:
        super()._check()
        session = self._sessions() if callable(self._sessions) else None
        if not isinstance(session, Session) or session.get_bind().dialect.is_async:
            raise ValueError(f"consumer {self.group} needs a synchronous engine or sessionmaker")

    @contextmanager
    def _connect(self) -> Iterator[Database]:
        with self._sessions() as session:
            yield _Database(session)


class OutboxTester(BaseTester):
    """Reads the outbox and delivers events in a test's session."""

    def __init__(self, session: Session, *, table: str = DEFAULT_TABLE) -> None:
        super().__init__(_TestDatabase(session), table)
