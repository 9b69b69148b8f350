"""Writes events in a session, and warns of one that is lost after its change's commit."""

from typing import TYPE_CHECKING, Any, NamedTuple, Unpack
from uuid import UUID
from weakref import WeakKeyDictionary, WeakSet

from sqlalchemy import Connection, event
from sqlalchemy.orm import Session, SessionTransaction, scoped_session

from walpost._errors import NoTransactionError, logger
from walpost._outbox import COLUMNS_SQL, DEFAULT_TABLE, EmitOptions, known_tables, quote_table, remember_table
from walpost._payloads import encode_json
from walpost.sqlalchemy._binds import connect_writer
from walpost.sqlalchemy._database import execute, is_autocommit
from walpost.sqlalchemy._joined import handlers_sessions

if TYPE_CHECKING:  # the module needs greenlet
    from sqlalchemy.ext.asyncio import AsyncConnection, AsyncSession, async_scoped_session


class _Emitted(NamedTuple):
    """An uncommitted event, and the savepoint in which it was written."""

    id: UUID
    type: str
    savepoint: SessionTransaction | None

    def is_within(self, savepoint: SessionTransaction | None) -> bool:
        """Report whether that savepoint has the event. None stands for the whole transaction."""
        transaction = self.savepoint
        while transaction is not None and transaction is not savepoint:
            transaction = transaction.parent
        return transaction is savepoint


_have_committed: WeakSet[Session] = WeakSet()
_uncommitted: WeakKeyDictionary[Session, list[_Emitted]] = WeakKeyDictionary()


def emit(
    session: Session | scoped_session[Any] | Connection,
    aggregate_type: str,
    aggregate_id: object,
    event_type: str,
    payload: object,
    **options: Unpack[EmitOptions],
) -> UUID:
    """Flush the session, write an event in its open transaction, and return the event's id.

    If the engine has a json_serializer, that encodes the payload.
    """
    owner = session() if isinstance(session, scoped_session) else session
    if not isinstance(owner, Session | Connection):
        raise TypeError(f"emit cannot use a {type(owner).__name__}: with an AsyncSession, call await aemit(...)")
    if not owner.in_transaction() and owner not in handlers_sessions:
        raise NoTransactionError("emit needs a transaction: put the change and emit into one session.begin()")
    connection = owner if isinstance(owner, Connection) else connect_writer(owner)
    if is_autocommit(connection):
        raise NoTransactionError("emit needs a transaction, but the connection's isolation level is AUTOCOMMIT")
    if isinstance(owner, Session) and not owner._flushing:  # the session has no public accessor
        owner.flush()  # locks the aggregate's row before the event is inserted

    url = connection.engine.url
    database, name = (url.host, url.port, url.database), options.pop("table", DEFAULT_TABLE)
    table = known_tables.get((database, name))
    if table is None:
        table = remember_table(database, name, execute(connection, COLUMNS_SQL, [quote_table(name)]))
    encode = getattr(connection.dialect, "_json_serializer", None) or encode_json  # nor has the engine
    insert = table.create_insert(encode, aggregate_type, aggregate_id, event_type, payload, options)
    execute(connection, insert.sql, insert.parameters)
    if isinstance(owner, Session):
        _note_event(owner, insert.event_id, event_type)
    return insert.event_id


async def aemit(
    session: "AsyncSession | async_scoped_session[Any] | AsyncConnection",
    aggregate_type: str,
    aggregate_id: object,
    event_type: str,
    payload: object,
    **options: Unpack[EmitOptions],
) -> UUID:
    """Write an event as emit does, in an asynchronous session."""
    owner: Any = session if hasattr(session, "run_sync") else session()
    event_id: UUID = await owner.run_sync(emit, aggregate_type, aggregate_id, event_type, payload, **options)
    return event_id


def _note_event(session: Session, event_id: UUID, event_type: str) -> None:
    """Remember an event that may follow its change's commit. A test's session on a connection ends uncommitted."""
    if session in _have_committed and not isinstance(session.bind, Connection):
        _uncommitted.setdefault(session, []).append(_Emitted(event_id, event_type, session.get_nested_transaction()))


@event.listens_for(Session, "after_commit")
def _note_commit(session: Session) -> None:
    if not session.in_nested_transaction():
        _have_committed.add(session)
        _uncommitted.pop(session, None)


@event.listens_for(Session, "after_rollback")
def _note_rollback(session: Session) -> None:
    if events := _uncommitted.get(session):
        savepoint = session.get_nested_transaction()
        events[:] = [each for each in events if not each.is_within(savepoint)]


@event.listens_for(Session, "after_transaction_end")
def _warn_of_lost_events(session: Session, transaction: SessionTransaction) -> None:
    if transaction.parent is None and (events := _uncommitted.pop(session, None)):
        logger.warning(
            "A session was closed without committing the event %s (%s), but has committed before. If that commit "
            "had the event's change, the event is lost: call session.flush() and emit before session.commit()",
            events[0].id,
            events[0].type,
        )
