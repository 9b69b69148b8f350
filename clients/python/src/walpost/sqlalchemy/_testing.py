"""The testers for a Session and an AsyncSession."""

from typing import TYPE_CHECKING, Any, cast

from sqlalchemy.orm import Session, scoped_session

from walpost._consumer import BaseConsumer
from walpost._database import Database
from walpost._event import Event
from walpost._outbox import DEFAULT_TABLE
from walpost._testing import BaseTester
from walpost.sqlalchemy._consumer import Consumer
from walpost.sqlalchemy._database import TestDatabase

if TYPE_CHECKING:  # the module needs greenlet
    from sqlalchemy.ext.asyncio import AsyncSession


class _Tester(BaseTester):
    def __init__(self, session: "Session | AsyncSession", table: str) -> None:
        super().__init__(table)
        self._session = session if isinstance(session, Session) else session.sync_session
        self._is_async = not isinstance(session, Session)

    def deliver(self, consumer: BaseConsumer[...], event: Event) -> str:
        consumer._handlers.require_kind(self._is_async)
        return super().deliver(consumer, event)

    def _get_database(self, consumer: BaseConsumer[...] | None) -> Database:
        if consumer is None:
            return TestDatabase(self._session, Session)
        factory = cast("Consumer[Any]", consumer)._sessions
        return TestDatabase(self._session, factory, may_lower_isolation=consumer._settings.read_committed)


class OutboxTester(_Tester):
    """Reads the outbox and delivers events in a test's session."""

    def __init__(self, session: Session | scoped_session[Session], *, table: str = DEFAULT_TABLE) -> None:
        own = session() if isinstance(session, scoped_session) else session
        if not isinstance(own, Session):
            raise TypeError("OutboxTester needs a Session: with an AsyncSession, use AsyncOutboxTester")
        super().__init__(own, table)


class AsyncOutboxTester:
    """Has the methods of OutboxTester as coroutines, for a test's AsyncSession."""

    def __init__(self, session: "AsyncSession", *, table: str = DEFAULT_TABLE) -> None:
        self._session = session
        self._tester = _Tester(session, table)

    async def create_tables(self, schema: str | None = None) -> None:
        await self._session.run_sync(lambda _: self._tester.create_tables(schema))

    async def emitted(self, event_type: str | None = None) -> list[Event]:
        return await self._session.run_sync(lambda _: self._tester.emitted(event_type))

    async def deliver(self, consumer: BaseConsumer[...], event: Event) -> str:
        return await self._session.run_sync(lambda _: self._tester.deliver(consumer, event))

    async def clear_outbox(self) -> None:
        await self._session.run_sync(lambda _: self._tester.clear_outbox())

    async def reset_consumer(self, consumer: BaseConsumer[...]) -> None:
        await self._session.run_sync(lambda _: self._tester.reset_consumer(consumer))
