"""Checks a handler's queries, and refuses those on a second connection to its database, which would commit separately.

Django has one connection for each thread. Under asyncio.run, a coroutine's queries run in another thread, which
inherits the handler's context variables.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any

from django.db.backends.base.base import BaseDatabaseWrapper
from django.db.backends.signals import connection_created
from django.dispatch import receiver


@dataclass
class _HandlerCall:
    connection: BaseDatabaseWrapper
    check_statement: Callable[[str], None]
    running: bool = True
    refusal: RuntimeError | None = None


_current_call: ContextVar[_HandlerCall | None] = ContextVar("walpost_handler_call", default=None)


@contextmanager
def checking_queries(connection: BaseDatabaseWrapper, check_statement: Callable[[str], None]) -> Iterator[None]:
    """Fail if the block queries the connection's alias on another connection, even if it catches the refusal."""
    _add_check(connection)
    call = _HandlerCall(connection, check_statement)
    token = _current_call.set(call)
    try:
        yield
    finally:
        call.running = False  # a background task keeps its copy of the context
        _current_call.reset(token)
    if call.refusal:
        raise call.refusal


def _check_query(execute: Callable[..., object], sql: str, params: Any, many: bool, context: dict[str, Any]) -> object:
    call = _current_call.get()
    used = context["connection"]
    if call and call.running and used is call.connection:
        call.check_statement(sql)
    elif call and call.running and used.alias == call.connection.alias:
        call.refusal = RuntimeError(
            f"the handler used a second connection to the database {used.alias!r}, outside its transaction: "
            "call coroutines with async_to_sync instead of asyncio.run, and keep queries in the handler's thread"
        )
        raise call.refusal
    return execute(sql, params, many, context)


@receiver(connection_created)
def _add_check(connection: BaseDatabaseWrapper, **_: object) -> None:
    if _check_query not in connection.execute_wrappers:
        connection.execute_wrappers.insert(0, _check_query)  # an open execute_wrapper() block removes the last entry
