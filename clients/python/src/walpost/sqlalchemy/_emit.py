"""Writes events in a session, and refuses one that follows its change's commit."""

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Unpack
from uuid import UUID
from weakref import WeakKeyDictionary

from sqlalchemy import Connection, event
from sqlalchemy.orm import Session, SessionTransaction, SessionTransactionOrigin, scoped_session
from sqlalchemy.orm.attributes import instance_state

from walpost._errors import NoTransactionError
from walpost._outbox import COLUMNS_SQL, DEFAULT_TABLE, EmitOptions, known_tables, quote_table, remember_table
from walpost._payloads import encode_json
from walpost.sqlalchemy._database import execute, is_autocommit

if TYPE_CHECKING:  # the module needs greenlet
    from sqlalchemy.ext.asyncio import AsyncConnection, AsyncSession, async_scoped_session


@dataclass
class _Writes:
    """The keys of the objects that a session has written, and the aggregate ids of its events."""

    changed: set[str] = field(default_factory=set)
    announced: set[str] = field(default_factory=set)
    committed_silently: set[str] = field(default_factory=set)  # by the last commit


# A session shares its entry with its connections, because a flush hook passes a connection to emit.
_writes: WeakKeyDictionary[Session | Connection, _Writes] = WeakKeyDictionary()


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
    if not owner.in_transaction():
        raise NoTransactionError("emit needs a transaction: put the change and emit into one session.begin()")
    connection = owner if isinstance(owner, Connection) else owner.connection()
    if is_autocommit(connection):
        raise NoTransactionError("emit needs a transaction, but the connection's isolation level is AUTOCOMMIT")
    if isinstance(owner, Session) and not owner._flushing:  # the session has no public accessor
        owner.flush()  # locks the aggregate's row before the event is inserted
        _refuse_late_event(owner, connection, str(aggregate_id))

    url = connection.engine.url
    database, name = (url.host, url.port, url.database), options.pop("table", DEFAULT_TABLE)
    table = known_tables.get((database, name))
    if table is None:
        table = remember_table(database, name, execute(connection, COLUMNS_SQL, [quote_table(name)]))
    encode = getattr(connection.dialect, "_json_serializer", None) or encode_json  # nor has the engine
    insert = table.create_insert(encode, aggregate_type, aggregate_id, event_type, payload, options)
    execute(connection, insert.sql, insert.parameters)
    if writes := _writes.get(connection):
        writes.announced.add(str(aggregate_id))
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


def _refuse_late_event(session: Session, connection: Connection, aggregate_id: str) -> None:
    """Refuse the event of a change that has committed, in a transaction that only a read has begun."""
    writes = _writes.get(session)
    transaction = session.get_transaction()
    if (
        writes is not None
        and aggregate_id in writes.committed_silently
        and transaction is not None
        and transaction.origin is SessionTransactionOrigin.AUTOBEGIN
        and execute(connection, "select pg_current_xact_id_if_assigned() is null")[0][0]  # Core does not flush
    ):
        raise NoTransactionError(
            f"the session has already committed its change of {aggregate_id!r}, so the event could be lost: call "
            "session.flush() and emit before session.commit(). If the event belongs to no change, call "
            "emit(session.connection(), ...) or await aemit(await session.connection(), ...), and commit"
        )


@event.listens_for(Session, "after_begin")
def _note_begin(session: Session, transaction: SessionTransaction, connection: Connection) -> None:
    _writes[connection] = _writes.setdefault(session, _Writes())


@event.listens_for(Session, "after_flush")
def _note_flush(session: Session, _: object) -> None:
    if writes := _writes.get(session):
        for instance in (*session.new, *session.dirty, *session.deleted):
            state = instance_state(instance)
            writes.changed.update(map(str, state.identity or state.mapper.primary_key_from_instance(instance)))


@event.listens_for(Session, "after_commit")
def _note_commit(session: Session) -> None:
    if (writes := _writes.get(session)) and not session.in_nested_transaction():
        writes.committed_silently = writes.changed - writes.announced


@event.listens_for(Session, "after_transaction_end")
def _note_end(session: Session, transaction: SessionTransaction) -> None:
    if transaction.parent is None and (writes := _writes.get(session)):
        writes.changed.clear()
        writes.announced.clear()
