"""The package's exceptions, and how it reads those of a database driver."""

import logging
import re
import sys
import traceback
from collections.abc import Iterator

logger = logging.getLogger("walpost")

_FRAMEWORKS = {"walpost", "django", "asgiref", "sqlalchemy", "psycopg", "psycopg2", "asyncpg"}
# SQLAlchemy appends the statement and its parameters to a message. libpq quotes a line, which can have them inlined.
_STATEMENT = re.compile(r"\n\[SQL: (?s:.*?)(\(Background on this error at: \S+\)|\Z)|\nLINE \d+: .*\n *\^")

# These are in characters.
_LONGEST_FAILURE = 2000  # park_record stores no more
_LONGEST_CAUSE = 300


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
    """Return the error's type and message, without a statement. A framework's copy of a driver's error yields to it."""
    is_copy = _get_package(type(error).__module__) in _FRAMEWORKS and _is_from_driver(error.__cause__)
    shown = driver_error(error) if is_copy else error
    return _STATEMENT.sub("", "".join(traceback.format_exception_only(shown))).strip()


def format_failure(error: BaseException) -> str:
    """Return the text to store with a parked event: the error and its causes, each with the place that raised it."""
    places: dict[str, str] = {}
    for cause in causes(error):
        places.setdefault(describe(cause), _format_places(cause))
    (message, place), *others = places.items()
    del others[2:-1]  # the root cause stays
    details = place + "".join(f"\nCaused by {shorten(text, _LONGEST_CAUSE)}{where}" for text, where in others)
    return shorten(message, max(_LONGEST_FAILURE - len(details), _LONGEST_CAUSE)) + details


def shorten(text: str, length: int) -> str:
    return text if len(text) <= length else text[: length - 1] + "…"


def _format_places(error: BaseException) -> str:
    """Return a line for the error's innermost frame outside the frameworks, and for a library's frame, its caller."""
    frames = []
    outside = []
    for frame, line in traceback.walk_tb(error.__traceback__):
        frames.append(f"\n  at {frame.f_code.co_filename}:{line} in {frame.f_code.co_name}")
        package = _get_package(str(frame.f_globals.get("__name__")))
        if package not in _FRAMEWORKS and package not in sys.stdlib_module_names:
            outside.append(frames[-1])
    if not outside:
        return "".join(frames[-1:])
    # A service that is installed as a package looks like a library. Its outermost frame is the handler.
    own = [place for place in outside if not re.search(r"\b(site|dist)-packages\b", place)] or outside[:1]
    return outside[-1] if own[-1] == outside[-1] else outside[-1] + own[-1]


def _get_package(module: str) -> str:
    return module.partition(".")[0]
