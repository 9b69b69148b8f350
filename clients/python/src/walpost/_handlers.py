"""One consumer's handlers, by event type and schema version."""

import inspect
from collections.abc import Collection

from walpost._database import Database, Handler
from walpost._event import Event

# Calling such a function does not run its body, so its work would be outside the transaction.
_LAZY_FUNCTIONS = (inspect.iscoroutinefunction, inspect.isasyncgenfunction, inspect.isgeneratorfunction)
_LAZY_RESULTS = (inspect.isawaitable, inspect.isasyncgen, inspect.isgenerator)


class Handlers:
    def __init__(self) -> None:
        self._by_type: dict[str, dict[int, Handler]] = {}

    def __bool__(self) -> bool:
        return bool(self._by_type)

    def add(self, handler: Handler, event_type: str, schema_versions: Collection[int]) -> None:
        if any(is_lazy(handler) for is_lazy in _LAZY_FUNCTIONS):
            raise TypeError(f"the handler {handler!r} must be synchronous, and not a generator")
        versions = self._by_type.setdefault(event_type, {})
        for version in schema_versions:
            if version in versions:
                raise ValueError(f"schema version {version} of {event_type!r} already has {versions[version]!r}")
            versions[version] = handler

    def call(self, database: Database, event: Event) -> bool:
        """Call the event's handler, and report whether it has one."""
        versions = self._by_type.get(event.type)
        if versions is None:
            if not event.type:
                raise LookupError('the record has no event type: if its topic has only one, add "" to that handler')
            return False
        handler = versions.get(event.schema_version)
        if handler is None:
            raise LookupError(f"no handler reads schema version {event.schema_version} of {event.type!r}")
        result = database.call(handler, event)
        if result is not None and any(is_lazy(result) for is_lazy in _LAZY_RESULTS):  # a decorator has hidden it
            raise TypeError(f"the handler {handler!r} must be synchronous, but returned {type(result).__name__}")
        return True
