"""The consumer for a synchronous or an asynchronous engine."""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, nullcontext
from contextvars import Context, copy_context
from functools import partial
from typing import TYPE_CHECKING, Any, Generic, TypeVar, Unpack, overload
from uuid import UUID

from sqlalchemy import Engine
from sqlalchemy.orm import Session, scoped_session, sessionmaker
from sqlalchemy.util import await_only, greenlet_spawn

from walpost._consumer import BaseConsumer, Job, finish_all
from walpost._database import Database
from walpost._errors import describe
from walpost._event import Event
from walpost._reader import Run
from walpost._repairs import ParkedEvent
from walpost._settings import ConsumerOptions
from walpost.sqlalchemy._database import SessionDatabase, find_engine
from walpost.sqlalchemy._sessions import Factory, create_session

if TYPE_CHECKING:  # the module needs greenlet, and typing has defaults only from Python 3.13
    import typing_extensions
    from sqlalchemy.ext.asyncio import AsyncEngine, AsyncSession

    S = typing_extensions.TypeVar("S", default=Session)
else:
    S = TypeVar("S")
T = TypeVar("T")


class Consumer(BaseConsumer[[Event, S]], Generic[S]):
    """A consumer whose handlers take the event and the session. The database is an engine or a sessionmaker.

    A function that returns a new session or a scoped session serves too.
    If the session is asynchronous, the handlers are coroutine functions, and get an AsyncSession.
    """

    @overload
    def __init__(
        self: "Consumer[Session]",
        database: Engine | Callable[[], Session | scoped_session[Any]],
        **options: Unpack[ConsumerOptions],
    ) -> None: ...

    @overload
    def __init__(
        self: "Consumer[AsyncSession]",
        database: "AsyncEngine | Callable[[], AsyncSession]",
        **options: Unpack[ConsumerOptions],
    ) -> None: ...

    def __init__(self, database: Any, **options: Unpack[ConsumerOptions]) -> None:
        super().__init__(**options)
        if isinstance(database, Engine):
            database = sessionmaker(database)
        elif hasattr(database, "sync_engine"):
            from sqlalchemy.ext.asyncio import async_sessionmaker

            database = async_sessionmaker(database)
        if not callable(database):
            raise TypeError("a consumer must be able to reconnect: pass an engine or a sessionmaker")
        self._may_be_async = not isinstance(database, sessionmaker) or not issubclass(database.class_, Session)
        self._sessions: Factory = database
        self._context: Context | None = None

    async def aparked_events(
        self, *, reason: str | None = None, event_type: str | None = None, limit: int = 100
    ) -> list[ParkedEvent]:
        """Return the parked events, as parked_events does."""
        return await self._await(partial(self.parked_events, reason=reason, event_type=event_type, limit=limit))

    async def aretry_events(
        self, event_id: UUID | str | None = None, *, event_type: str | None = None, force: bool = False
    ) -> int:
        """Make failed events due, as retry_events does."""
        return await self._await(partial(self.retry_events, event_id, event_type=event_type, force=force))

    async def askip_event(self, event_id: UUID | str, why: str) -> None:
        """Give up a parked event, as skip_event does."""
        await self._await(partial(self.skip_event, event_id, why))

    async def _await(self, function: Callable[[], T]) -> T:
        return await (greenlet_spawn(function) if self._is_async() else asyncio.to_thread(function))

    def _is_async(self) -> bool:
        new = copy_context().run(create_session, self._sessions)
        return new.given is not new.sync

    def _check(self) -> None:
        self._context = copy_context()
        try:
            _, engine = copy_context().run(find_engine, self._sessions)
        except Exception as error:
            message = f"consumer {self.group} needs a new session that writes to one engine before a handler has run"
            raise ValueError(f"{message}: {describe(error)}") from error
        if engine.dialect.is_async and not self._is_async():
            raise ValueError(f"consumer {self.group} has an asynchronous driver: pass its AsyncEngine")
        super()._check()

    def _connect(self) -> AbstractContextManager[Database]:
        may_lower = self._settings.read_committed
        return nullcontext(SessionDatabase(self._sessions, self._context, may_lower_isolation=may_lower))

    def _borrow(self) -> AbstractContextManager[Database]:
        return nullcontext(SessionDatabase(self._sessions))

    async def _serve(self, run: Run) -> None:
        if not self._is_async():
            return await super()._serve(run)
        upkeep = [asyncio.create_task(self._run_job(job)) for job in self._list_upkeep(run)]
        try:
            await finish_all(map(self._run_job, self._start(run)))
        finally:
            for task in upkeep:
                task.cancel()
            await asyncio.wait(upkeep)

    async def _run_job(self, job: Job) -> None:
        """Run a job in the event loop, where it awaits the database, and a thread of its own for all that blocks."""
        loop = asyncio.get_running_loop()
        thread = ThreadPoolExecutor(1, self.group)
        try:
            await greenlet_spawn(job, lambda *call: await_only(loop.run_in_executor(thread, *call)))
        finally:
            thread.shutdown(wait=False)
