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


def driver_error(error: BaseException) -> BaseException | None:
    """Return the outermost error of a database driver among the causes."""
    return next((cause for cause in causes(error) if hasattr(cause, "sqlstate") or hasattr(cause, "pgcode")), None)


def sqlstate(error: BaseException) -> str:
    """Return the SQLSTATE behind the error, or an empty string if the server has sent none."""
    cause = driver_error(error)
    return getattr(cause, "sqlstate", None) or getattr(cause, "pgcode", None) or ""


def server_message(error: BaseException) -> str:
    """Return the message and the hint of a SQL function's error, without its PL/pgSQL stack."""
    return str(driver_error(error)).partition("\nCONTEXT:")[0]


def describe(error: BaseException) -> str:
    """Return the error's type and message. For a database's error, that omits the framework's copy of the statement."""
    wraps_driver = error.__cause__ is not None and error.__cause__ is driver_error(error)
    return "".join(traceback.format_exception_only(error.__cause__ if wraps_driver else error)).strip()
