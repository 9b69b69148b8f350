"""Finds the engine through which a session writes. A session that routes may read through another."""

from collections.abc import Callable
from typing import Any

from sqlalchemy import Connection, Engine, Update, table
from sqlalchemy.orm import Session

GetBind = Callable[..., Engine | Connection]

_WRITE = table("walpost").update()


def find_writer(
    session: Session, get_bind: GetBind | None = None, clause: Update | None = None, **arguments: Any
) -> Engine | Connection:
    """Call get_bind as for a write, which SQLAlchemy's recipes recognize by its statement or by _flushing."""
    arguments.setdefault("mapper", None)
    was_flushing = session._flushing
    session._flushing = True
    try:
        return (get_bind or session.get_bind)(clause=_WRITE if clause is None else clause, **arguments)
    finally:
        session._flushing = was_flushing


def connect_writer(session: Session) -> Connection:
    """Return the connection on which the session's transaction writes."""
    return session.connection({"bind": find_writer(session)})
