"""Creates sessions from the application's factory, which may be a scoped session or a function that returns one."""

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import copy_context
from typing import Any, NamedTuple

from sqlalchemy.orm import Session
from sqlalchemy.util import ScopedRegistry

Factory = Callable[[], Any]

# The sessions that a handler or its hooks are using through a scoped registry.
_in_scope: set[object] = set()
_in_scope_lock = threading.Lock()


class NewSession(NamedTuple):
    """A session that nothing has used."""

    given: Any  # the Session or AsyncSession that a handler gets
    sync: Session
    registry: ScopedRegistry[Any] | None

    @contextmanager
    def enter_scope(self) -> Iterator[None]:
        """Make this the current scope's session during the block. Fail if the block leaves another one there."""
        registry = self.registry
        if registry is None:
            yield
            return
        context = copy_context()  # the block may change a variable that names the scope
        with _in_scope_lock:
            previous = registry() if registry.has() else None
            if previous in _in_scope:
                raise RuntimeError(
                    "two handlers are running in one scope of the scoped session: "
                    "scope it by thread or task, or pass a function that opens a scope and returns the scoped session"
                )
            registry.set(self.given)
            _in_scope.add(self.given)
        try:
            yield
            if registry.has() and (other := registry()) is not self.given:
                registry.clear()
                getattr(other, "sync_session", other).close()
                raise RuntimeError(
                    "the handler has used a second scoped session, outside its transaction: "
                    "do not use the scoped session after remove(), or in another scope"
                )
        finally:
            with _in_scope_lock:
                _in_scope.discard(self.given)
                context.run(registry.clear)
                if previous is not None:
                    context.run(registry.set, previous)


def create_session(factory: Factory) -> NewSession:
    """Create a session that is not the caller's, even if the sessions are scoped."""
    created = factory if hasattr(factory, "registry") else factory()
    registry = getattr(created, "registry", None)
    given = created if registry is None else registry.createfunc()
    session = getattr(given, "sync_session", given)
    if not isinstance(session, Session):
        raise ValueError(f"a consumer needs an engine, or a function that returns a session, but got {given!r}")
    return NewSession(given, session, registry)
