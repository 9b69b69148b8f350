"""The part of Consumer that all frameworks share."""

import signal
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager, nullcontext
from typing import Generic, ParamSpec, Unpack

from walpost._database import Database
from walpost._functions import Functions
from walpost._handlers import Handlers
from walpost._inbox import Inbox, describe, logger
from walpost._reader import Reader
from walpost._settings import ConsumerOptions as ConsumerOptions
from walpost._settings import Settings

# The parameters of a framework's handlers.
P = ParamSpec("P")

# The first sweep comes after at most this many seconds, so that a service that restarts often sweeps too.
_FIRST_SWEEP = 5


class BaseConsumer(ABC, Generic[P]):
    """Applies each event of its topics once. The group is also its name in the consumer's tables."""

    def __init__(self, **options: Unpack[ConsumerOptions]) -> None:
        self._settings = Settings(**options)
        self._handlers = Handlers()

    @property
    def group(self) -> str:
        return self._settings.group

    def on(
        self, *event_types: str, schema_versions: Collection[int] = (1,)
    ) -> Callable[[Callable[P, object]], Callable[P, object]]:
        """Register the decorated function as the handler of these event types.

        It runs in the transaction that records the event as applied. If it raises an exception, the event is parked.
        """
        if not event_types or not schema_versions or not all(isinstance(each, str) for each in event_types):
            raise TypeError('a handler needs an event type and a schema version, as in @consumer.on("OrderPlaced")')

        def register(handler: Callable[P, object]) -> Callable[P, object]:
            for event_type in event_types:
                self._handlers.add(handler, event_type, schema_versions)
            return handler

        return register

    def run(self, stop: threading.Event | None = None) -> None:
        """Consume in the calling thread, as walpost.run does."""
        run(self, stop=stop)

    @abstractmethod
    def _connect(self) -> AbstractContextManager[Database]:
        """Open a connection for the calling thread."""

    def _check(self) -> None:
        if not self._handlers:
            raise ValueError(f"consumer {self.group} has no handler, so it would ignore every event")
        if not self._settings.kafka.get("bootstrap.servers"):
            raise ValueError(f'consumer {self.group} has no "bootstrap.servers" in its Kafka settings')

    def _consume(self, stop: threading.Event) -> None:
        try:
            if self._settings.sweep_keep is not None and self._settings.sweep_interval:
                threading.Thread(target=self._sweep, args=[stop], name=f"{self.group}-sweep", daemon=True).start()
            logger.info("Consumer %s is reading %s", self.group, ", ".join(self._settings.topics))
            Reader(Inbox(self._connect, self._settings, self._handlers), self._settings, stop).run()
        finally:
            _set_once(stop)

    def _sweep(self, stop: threading.Event) -> None:
        interval = self._settings.sweep_interval.total_seconds()
        delay = min(interval, _FIRST_SWEEP)
        while not stop.wait(delay):
            delay = interval
            try:
                with self._connect() as database:
                    Functions(database, self._settings).sweep()
            except Exception as error:
                logger.warning("Consumer %s could not sweep, and will try again: %s", self.group, describe(error))


def run(*consumers: BaseConsumer[...], stop: threading.Event | None = None) -> None:
    """Run the consumers until stop is set, or without stop until SIGTERM or SIGINT. Running handlers finish first.

    Several consumers get a thread each. A fault sets stop, ends all of them, and raises ConsumerStoppedError.
    """
    check(consumers)
    with _stop_at_signals() if stop is None else nullcontext(stop) as stopping:
        if len(consumers) == 1:
            consumers[0]._consume(stopping)
            return
        with ThreadPoolExecutor(len(consumers), "walpost") as threads:
            for result in [threads.submit(consumer._consume, stopping) for consumer in consumers]:
                result.result()


def check(consumers: Collection[BaseConsumer[...]]) -> None:
    """Raise ValueError unless the consumers can run together."""
    if not consumers:
        raise ValueError("there is no consumer to run")
    groups = [consumer.group for consumer in consumers]
    for consumer in consumers:
        if groups.count(consumer.group) > 1:
            raise ValueError(f"two consumers have the group {consumer.group}, so each would miss events: share one")
        consumer._check()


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
