"""The package's exceptions, and how it reads those of a database driver."""

import logging
import traceback
from collections.abc import Iterator

logger = logging.getLogger("walpost")


class NoTransactionError(RuntimeError):
    """emit was called without an open transaction on the outbox's database."""


class ConsumerStoppedError(Exception):
    """The consumer cannot continue until an operator acts. The message names the cause and the remedy."""


def causes(error: BaseException) -> Iterator[BaseException]:
    """Yield the error and then its causes, as a traceback shows them. That includes the errors of a group."""
    seen = set()
    waiting: list[BaseException | None] = [error]
    while waiting:
        if (cause := waiting.pop()) is not None and id(cause) not in seen:
            seen.add(id(cause))
            yield cause
            waiting += cause.exceptions if isinstance(cause, BaseExceptionGroup) else ()
            waiting.append(cause.__cause__ if cause.__suppress_context__ else cause.__context__)


def _is_from_driver(error: BaseException | None) -> bool:
    return hasattr(error, "sqlstate") or hasattr(error, "pgcode")


def driver_error(error: BaseException) -> BaseException | None:
    """Return the outermost error of a database driver among the causes."""
    found = next(filter(_is_from_driver, causes(error)), None)
    # SQLAlchemy's copy of an error of asyncpg lacks the detail and the hint.
    return found.__cause__ if found is not None and _is_from_driver(found.__cause__) else found


def sqlstate(error: BaseException) -> str:
    """Return the SQLSTATE behind the error, or an empty string if the server has sent none."""
    cause = driver_error(error)
    return getattr(cause, "sqlstate", None) or getattr(cause, "pgcode", None) or ""


def server_message(error: BaseException) -> str:
    """Return the message and the hint of a SQL function's error, without its PL/pgSQL stack."""
    return str(driver_error(error)).partition("\nCONTEXT:")[0]


def describe(error: BaseException) -> str:
    """Return the error's type and message. For a database's error, that omits the framework's copy of the statement."""
    shown = driver_error(error) if _is_from_driver(error.__cause__) else error
    return "".join(traceback.format_exception_only(shown)).strip()
