"""One consumer's handlers, by event type, aggregate type and schema version."""

import inspect
import json
from collections.abc import Collection, Sequence
from typing import NamedTuple

from walpost._database import Database, Handler
from walpost._errors import logger
from walpost._event import Event
from walpost._payloads import Decoder
from walpost._tracing import Place, handler_span

# Such a result stands for work that has not run, and would be outside the transaction.
_LAZY_RESULTS = (inspect.isawaitable, inspect.isasyncgen, inspect.isgenerator)
# The number of ignored types is limited, because a producer may put anything into that header.
_MAX_IGNORED_TYPES = 1000


class Route(NamedTuple):
    """A handler, and the decoder for its payload class."""

    handler: Handler
    decode: Decoder | None


def require_kind(handler: Handler, asynchronous: bool) -> None:
    """Refuse a handler that cannot use its consumer's kind of session."""
    forms = (handler, type(handler).__call__, inspect.unwrap(handler))
    if asynchronous and not any(map(inspect.iscoroutinefunction, forms)):
        raise TypeError(f"the handler {handler!r} gets an AsyncSession, so define it with async def")
    if not asynchronous and inspect.iscoroutinefunction(handler):
        raise TypeError(f"the handler {handler!r} must be synchronous, unless its consumer has an AsyncEngine")


class Handlers:
    def __init__(self, group: str) -> None:
        self._group = group
        self._routes: dict[tuple[str, str | None], dict[int, Route]] = {}
        self._ignored: set[str] = set()
        self._foreign: set[bytes | None] = set()  # the ignored types that no aggregate type has a handler for

    def __bool__(self) -> bool:
        return bool(self._routes)

    def add(self, route: Route, event_type: str, aggregate_type: str | None, schema_versions: Collection[int]) -> None:
        if inspect.isgeneratorfunction(route.handler) or inspect.isasyncgenfunction(route.handler):
            raise TypeError(f"the handler {route.handler!r} must not be a generator")
        versions = self._routes.setdefault((event_type, aggregate_type or None), {})
        for version in schema_versions:
            if version in versions:
                other = versions[version].handler
                raise ValueError(f"schema version {version} of {event_type!r} already has {other!r}")
            versions[version] = route

    def require_kind(self, asynchronous: bool) -> None:
        for versions in self._routes.values():
            for route in versions.values():
                require_kind(route.handler, asynchronous)

    def to_json(self) -> str:
        """Return the aggregate types of each event type, as the SQL functions take them. "" stands for any."""
        types: dict[str, list[str]] = {}
        for event_type, aggregate_type in self._routes:
            types.setdefault(event_type, []).append(aggregate_type or "")
        return json.dumps(types)

    def has(self, event: Event) -> bool:
        """Report whether a handler has the event's type, with any schema version."""
        return bool(self._get_versions(event))

    def seems_ignored(self, headers: Sequence[tuple[str, bytes | None]]) -> bool:
        """Report whether a header names a type that was ignored before. It is a guess, and the database decides."""
        return bool(self._foreign) and not self._foreign.isdisjoint([value for _, value in headers])

    def call(self, database: Database, event: Event, place: Place | None = None) -> None:
        """Call the event's handler. An event without one fails, because only the database may ignore it."""
        versions = self._get_versions(event)
        if not versions and not event.type:
            raise LookupError('the record has no event type: if its topic has only one, add "" to that handler')
        if not versions:
            raise LookupError(f"the event has failed before, and {event.type!r} has no handler: add one, or skip it")
        route = versions.get(event.schema_version)
        if route is None:
            raise LookupError(f"no handler reads schema version {event.schema_version} of {event.type!r}")
        with handler_span(self._group, event, place):
            if route.decode is not None:
                vars(event)["payload"] = route.decode(event.value)
            result = database.call(route.handler, event)
        if result is not None and any(is_lazy(result) for is_lazy in _LAZY_RESULTS):
            raise TypeError(f"the handler {route.handler!r} has returned a {type(result).__name__}, which never runs")

    def log_ignored(self, event: Event) -> None:
        """Log the type of an ignored event, once."""
        if event.type not in self._ignored and len(self._ignored) < _MAX_IGNORED_TYPES:
            self._ignored.add(event.type)
            if all(event.type != handled for handled, _ in self._routes):
                self._foreign.add(event.type.encode())
            message = "Consumer %s ignores the event type %r of %r, which has no handler"
            logger.warning(message, self._group, event.type, event.aggregate_type)

    def _get_versions(self, event: Event) -> dict[int, Route]:
        return self._routes.get((event.type, event.aggregate_type)) or self._routes.get((event.type, None), {})
