"""The part of Consumer that all frameworks share, and the ways to run consumers."""

import asyncio
import operator
import signal
import threading
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from functools import partial
from typing import Any, Generic, ParamSpec, TypeVar, Unpack
from uuid import UUID

from walpost._annotations import choose_payload
from walpost._database import Database
from walpost._endpoints import serve_endpoints
from walpost._errors import describe, logger
from walpost._functions import Functions
from walpost._handlers import Handlers, Route, require_kind
from walpost._inbox import Inbox
from walpost._monitor import Monitor
from walpost._payloads import create_decoder
from walpost._reader import Offload, Reader, Run
from walpost._repairs import ParkedEvent, Repairs
from walpost._settings import ConsumerOptions, Settings
from walpost._stored_types import GRACE, StoredTypes

# The parameters of a framework's handlers.
P = ParamSpec("P")
H = TypeVar("H", bound=Callable[..., Any])
# A job runs in a thread or a task of its own until the consumer stops.
Job = Callable[[Offload], None]

# The first sweep comes after at most this many seconds, so that a service that restarts often sweeps too.
_FIRST_SWEEP = 5


class BaseConsumer(ABC, Generic[P]):
    """Applies each event of its topics once. The group is also its name in the consumer's tables."""

    # Whether the kind of session, and so of handlers, is known only when the consumer starts.
    _may_be_async = False

    def __init__(self, **options: Unpack[ConsumerOptions]) -> None:
        self._settings = Settings(**options)
        self._handlers = Handlers(self.group)
        self._monitor: Monitor | None = None

    @property
    def group(self) -> str:
        return self._settings.group

    @property
    def healthy(self) -> bool:
        """Whether the consumer runs, and no handler, database or broker has blocked it for a minute."""
        return self._monitor is not None and self._monitor.is_healthy()

    def on(
        self,
        *event_types: str,
        schema_versions: Collection[int] = (1,),
        aggregate_type: str | None = None,
        payload: object = None,
    ) -> Callable[[H], H]:
        """Register the decorated function as the handler of these event types.

        It runs in the transaction that records the event as applied. If it keeps failing, the event is parked.
        pydantic validates the payload as the model or dataclass in its annotation Event[...], or as the type payload.
        """
        if not event_types or not schema_versions or not all(isinstance(each, str) for each in event_types):
            raise TypeError('a handler needs an event type and a schema version, as in @consumer.on("OrderPlaced")')

        def register(handler: H) -> H:
            kind = choose_payload(handler, payload)
            decode = None if kind is None else create_decoder(kind)
            if not self._may_be_async:
                require_kind(handler, asynchronous=False)
            for event_type in event_types:
                self._handlers.add(Route(handler, decode), event_type, aggregate_type, schema_versions)
            return handler

        return register

    def run(self, stop: threading.Event | None = None, *, listen: str | None = None) -> None:
        """Consume until SIGTERM or SIGINT, as walpost.run does."""
        run(self, stop=stop, listen=listen)

    async def serve(self) -> None:
        """Consume without blocking the event loop, until the task is cancelled. Running handlers finish first.

        If the consumer's tables are missing or too old at the start, it waits for their migration.
        """
        stop = threading.Event()
        work = asyncio.ensure_future(self._serve_or_log(stop))
        try:
            await asyncio.shield(work)
        finally:
            stop.set()
            while not work.done():
                with suppress(asyncio.CancelledError):  # a task group cancels again and again
                    await asyncio.wait([work])

    def parked_events(
        self, *, reason: str | None = None, event_type: str | None = None, limit: int = 100
    ) -> list[ParkedEvent]:
        """Return the unresolved parked events: first the failed ones, and then those that wait for others."""
        with self._repairing() as repairs:
            return repairs.list_events(reason, event_type, limit)

    def retry_events(
        self, event_id: UUID | str | None = None, *, event_type: str | None = None, force: bool = False
    ) -> int:
        """Make one failed event due, or those of a type, or all. Return their number.

        An event that is parked as too_old or crash needs its id and force, because its retry can do harm.
        """
        with self._repairing() as repairs:
            return repairs.retry_events(event_id, event_type, force)

    def skip_event(self, event_id: UUID | str, why: str) -> None:
        """Give up a failed event for good, so that the events after it can run."""
        with self._repairing() as repairs:
            repairs.skip_event(event_id, why)

    @abstractmethod
    def _connect(self) -> AbstractContextManager[Database]:
        """Open a connection for the calling job."""

    def _borrow(self) -> AbstractContextManager[Database]:
        """Return a connection for a call from the application, whose own connection must stay open."""
        return self._connect()

    def _is_async(self) -> bool:
        return False

    def _check(self) -> None:
        if not self._handlers:
            raise ValueError(f"consumer {self.group} has no handler, so it would ignore every event")
        if not self._settings.kafka.get("bootstrap.servers"):
            raise ValueError(f'consumer {self.group} has no "bootstrap.servers" in its Kafka settings')
        self._handlers.require_kind(self._is_async())

    @contextmanager
    def _repairing(self) -> Iterator[Repairs]:
        with self._borrow() as database:
            yield Repairs(database, self.group, self._settings.schema)

    def _create_run(self, stop: threading.Event, waits_for_tables: bool) -> Run:
        from walpost._kafka import Inspector

        return Run(self._settings, stop, StoredTypes(self._handlers), Inspector(self._settings), waits_for_tables)

    def _start(self, run: Run) -> list[Job]:
        """Start the monitor, and return a job for each reader."""
        settings = self._settings
        readers = [
            Reader(number, Inbox(self._connect, settings, self._handlers, run.stop), run)
            for number in range(settings.concurrency)
        ]
        monitor = self._monitor = Monitor(run, readers)
        threading.Thread(target=monitor.run, name=f"{self.group}-monitor", daemon=True).start()
        logger.info("Consumer %s is reading %s", self.group, ", ".join(settings.topics))

        def read(reader: Reader, offload: Offload) -> None:
            try:
                reader.run(offload)
            except Exception:
                monitor.note_fault()
                raise
            finally:
                _set_once(run.stop)
                offload(monitor.wait_until_closed)

        return [partial(read, reader) for reader in readers]

    def _list_upkeep(self, run: Run) -> list[Job]:
        """Return the jobs beside the readers. A stop does not wait for them."""
        return [partial(self._sweep, run.stop), partial(self._keep_types, run)]

    def _start_threads(self, run: Run) -> list[Callable[[], None]]:
        """Start the upkeep too, and return what each reader's thread must call."""
        for job in self._list_upkeep(run):
            threading.Thread(target=job, args=[operator.call], name=f"{self.group}-upkeep", daemon=True).start()
        return [partial(job, operator.call) for job in self._start(run)]

    async def _serve(self, run: Run) -> None:
        """Run the readers until they stop."""
        threads = ThreadPoolExecutor(self._settings.concurrency, self.group)
        try:
            await finish_all(asyncio.wrap_future(threads.submit(job)) for job in self._start_threads(run))
        finally:
            threads.shutdown(wait=False)

    async def _serve_or_log(self, stop: threading.Event) -> None:
        try:
            check([self])
            await self._serve(self._create_run(stop, waits_for_tables=True))
        except Exception:  # a lifespan does not look at its task before the shutdown
            logger.exception("Consumer %s has stopped", self.group)
            raise

    def _keep_types(self, run: Run, offload: Offload) -> None:
        """Store the handlers' types while the readers cannot, because a handler or Kafka keeps them waiting."""
        while not offload(run.stop.wait, GRACE):
            try:
                if run.types.is_overdue():
                    with self._connect() as database:
                        run.types.store_if_due(Functions(database, self._settings))
            except Exception as error:
                message = "Consumer %s could not store its handlers' types, and will try again: %s"
                logger.warning(message, self.group, describe(error))

    def _sweep(self, stop: threading.Event, offload: Offload) -> None:
        interval = self._settings.sweep_interval.total_seconds()
        delay = min(interval, _FIRST_SWEEP)
        while self._settings.sweep_keep is not None and interval and not offload(stop.wait, delay):
            delay = interval
            try:
                with self._connect() as database:
                    Functions(database, self._settings).sweep()
            except Exception as error:
                logger.warning("Consumer %s could not sweep, and will try again: %s", self.group, describe(error))


def run(*consumers: BaseConsumer[...], stop: threading.Event | None = None, listen: str | None = None) -> None:
    """Run the consumers until stop is set, or without stop until SIGTERM or SIGINT. Running handlers finish first.

    A fault sets stop, ends all of them, and raises ConsumerStoppedError.
    With listen, such as "127.0.0.1:9100", a server responds at /healthz and /metrics.
    """
    check(consumers)
    with (
        serve_endpoints(listen, lambda: all(each.healthy for each in consumers)) if listen else nullcontext(),
        _stop_at_signals() if stop is None else nullcontext(stop) as stopping,
    ):
        runs = {each: each._create_run(stopping, waits_for_tables=False) for each in consumers}
        jobs = [job for each in consumers if not each._is_async() for job in each._start_threads(runs[each])]
        if asynchronous := [each for each in consumers if each._is_async()]:  # they may share an engine, and so a loop
            jobs.append(lambda: asyncio.run(finish_all(each._serve(runs[each]) for each in asynchronous)))
        if len(jobs) == 1:
            jobs[0]()
            return
        with ThreadPoolExecutor(len(jobs), "walpost") as threads:
            for result in [threads.submit(job) for job in jobs]:
                result.result()


def check(consumers: Collection[BaseConsumer[...]]) -> None:
    """Raise ValueError or TypeError unless the consumers can run together."""
    if not consumers:
        raise ValueError("there is no consumer to run")
    groups = [consumer.group for consumer in consumers]
    for consumer in consumers:
        if groups.count(consumer.group) > 1:
            raise ValueError(f"two consumers have the group {consumer.group}, so each would miss events: share one")
        consumer._check()


async def finish_all(jobs: Iterable[Awaitable[None]]) -> None:
    """Wait for all jobs, and only then raise the first one's error."""
    for result in await asyncio.gather(*jobs, return_exceptions=True):
        if isinstance(result, BaseException):
            raise result


@contextmanager
def _stop_at_signals() -> Iterator[threading.Event]:
    stop = threading.Event()
    before = {number: signal.signal(number, lambda *_: _set_once(stop)) for number in (signal.SIGTERM, signal.SIGINT)}
    try:
        yield stop
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def _set_once(stop: threading.Event) -> None:
    if not stop.is_set():  # a signal handler would deadlock on the lock of an interrupted set
        stop.set()
