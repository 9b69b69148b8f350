"""One interface to the three frameworks, so that a test runs with each."""

import asyncio
import os
import time
from collections.abc import Callable
from functools import partial
from typing import Any

import psycopg
import sqlalchemy
from django.db import connection, transaction
from sqlalchemy.ext.asyncio import AsyncEngine, AsyncSession, create_async_engine
from sqlalchemy.orm import Session
from sqlalchemy.util import await_only, greenlet_spawn

import walpost.django
import walpost.psycopg
import walpost.sqlalchemy

URL = os.environ["DATABASE_URL"]


def url_for(driver: str) -> sqlalchemy.URL:
    return sqlalchemy.make_url(URL).set(drivername=f"postgresql+{driver}")


def create_async(driver: str) -> AsyncEngine:
    return create_async_engine(url_for(driver).set(query={}), poolclass=sqlalchemy.NullPool)


def column(db: psycopg.Connection, sql: str) -> list[Any]:
    return [row[0] for row in db.execute(sql)]


def wait_until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.05)


class Psycopg:
    def __init__(self) -> None:
        db = psycopg.connect(URL, row_factory=psycopg.rows.dict_row)
        self.transaction = db.transaction
        self.emit = partial(walpost.psycopg.emit, db)
        self.consumer = partial(walpost.psycopg.Consumer, URL)
        self.tester = partial(walpost.psycopg.OutboxTester, db)
        self.close = db.close

    def execute(self, sql: str, db: psycopg.Connection) -> None:
        db.execute(sql)


class SQLAlchemy:
    def __init__(self, driver: str) -> None:
        # Without a pool, a rollback closes the connection, which must not count as an outage.
        engine = sqlalchemy.create_engine(url_for(driver), poolclass=sqlalchemy.NullPool)
        session = Session(engine)
        self.transaction = session.begin
        self.emit = partial(walpost.sqlalchemy.emit, session)
        self.consumer = partial(walpost.sqlalchemy.Consumer, engine.execution_options(isolation_level="AUTOCOMMIT"))
        self.tester = partial(walpost.sqlalchemy.OutboxTester, session)
        self.close = session.close

    def execute(self, sql: str, session: Session) -> None:
        session.execute(sqlalchemy.text(sql))


class AsyncSQLAlchemy(SQLAlchemy):
    """Wraps a test's synchronous handlers in coroutine functions, and awaits the asynchronous tester."""

    def __init__(self, driver: str) -> None:
        self._loop = asyncio.Runner()
        self._engine = create_async(driver)
        self._session = AsyncSession(self._engine)
        self.transaction = self._session.sync_session.begin

    def run(self, function: Callable[..., Any], **arguments: Any) -> None:
        self._loop.run(greenlet_spawn(function, **arguments))

    def emit(self, *arguments: Any, **options: Any) -> Any:
        return await_only(walpost.sqlalchemy.aemit(self._session, *arguments, **options))

    def consumer(self, **options: Any) -> Any:
        consumer = walpost.sqlalchemy.Consumer(self._engine, **options)
        on = consumer.on

        def register(decorate: Callable[..., Any], handler: Callable[..., Any]) -> None:
            @decorate
            async def handle(event: Any, session: AsyncSession) -> Any:
                return await session.run_sync(partial(handler, event))

        consumer.on = lambda *types, **choices: partial(register, on(*types, **choices))
        return consumer

    def tester(self, **options: Any) -> Any:
        tester = walpost.sqlalchemy.AsyncOutboxTester(self._session, **options)

        class Awaiting:
            def __getattr__(self, name: str) -> Callable[..., Any]:
                return lambda *arguments: await_only(getattr(tester, name)(*arguments))

        return Awaiting()

    def close(self) -> None:
        with self._loop:
            self._loop.run(self._session.close())


class Django:
    def __init__(self) -> None:
        self.transaction = transaction.atomic
        self.emit = walpost.django.emit
        self.consumer = walpost.django.Consumer
        self.tester = walpost.django.OutboxTester
        self.close = connection.close

    def execute(self, sql: str) -> None:
        connection.cursor().execute(sql)


def emit_in_handler(handle: Any, *arguments: Any) -> None:
    """Emit with the session or connection that a handler has got after its event, if any."""
    if not handle:
        walpost.django.emit(*arguments)
    else:
        (walpost.sqlalchemy if isinstance(handle[0], Session) else walpost.psycopg).emit(*handle, *arguments)


Framework = Psycopg | SQLAlchemy | Django
