"""walpost for psycopg 3."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, closing, contextmanager
from typing import Any, Unpack
from uuid import UUID

from psycopg import AsyncConnection, BaseConnection, Connection, IsolationLevel, Rollback
from psycopg.adapt import PyFormat
from psycopg.pq import TransactionStatus
from psycopg.rows import tuple_row
from psycopg.types.json import Jsonb

from walpost._consumer import BaseConsumer, ConsumerOptions
from walpost._database import Database, Handler, Rows
from walpost._errors import NoTransactionError
from walpost._event import Encoder, Event
from walpost._outbox import DEFAULT_TABLE, EmitOptions, create_insert
from walpost._testing import BaseTester

__all__ = ["Consumer", "OutboxTester", "aemit", "emit"]


def emit(
    connection: Connection[Any],
    aggregate_type: str,
    aggregate_id: object,
    event_type: str,
    payload: object,
    **options: Unpack[EmitOptions],
) -> UUID:
    """Write an event in the connection's open transaction, and return its id. set_json_dumps chooses the encoder."""
    _require_transaction(connection)
    insert = create_insert(_get_encoder(connection), aggregate_type, aggregate_id, event_type, payload, options)
    connection.execute(insert.sql, insert.parameters)
    return insert.event_id


async def aemit(
    connection: AsyncConnection[Any],
    aggregate_type: str,
    aggregate_id: object,
    event_type: str,
    payload: object,
    **options: Unpack[EmitOptions],
) -> UUID:
    """Write an event as emit does, on an asynchronous connection."""
    _require_transaction(connection)
    insert = create_insert(_get_encoder(connection), aggregate_type, aggregate_id, event_type, payload, options)
    await connection.execute(insert.sql, insert.parameters)
    return insert.event_id


def _require_transaction(connection: BaseConnection[Any]) -> None:
    if connection.info.transaction_status == TransactionStatus.IDLE:
        raise NoTransactionError("emit needs a transaction: put the change and emit into one connection.transaction()")


def _get_encoder(connection: BaseConnection[Any]) -> Encoder:
    dumper = connection.adapters.get_dumper(Jsonb, PyFormat.TEXT)(Jsonb, connection)
    return lambda value: bytes(dumper.dump(Jsonb(value)) or b"")


class _Database(Database):
    upgrade_hint = "run connection.execute(walpost.consumer_sql()) as their owner, and commit"

    def __init__(self, connection: Connection[Any]) -> None:
        self._connection = connection
        self._cursor = connection.cursor(row_factory=tuple_row)

    def transaction(self) -> AbstractContextManager[object]:
        return self._connection.transaction()

    def query(self, sql: str, parameters: Sequence[object] | None = None) -> Rows:
        self._cursor.execute(sql, parameters, prepare=None if parameters else False)
        return [] if self._cursor.rownumber is None else self._cursor.fetchall()

    def call(self, handler: Handler, event: Event) -> object:
        try:
            return handler(event, self._connection)
        except Rollback as error:  # the transaction's block would swallow it
            raise RuntimeError("the handler rolled the transaction back") from error

    def is_lost(self) -> bool:
        return self._connection.broken


class Consumer(BaseConsumer[[Event, Connection[Any]]]):
    """A consumer whose handlers take the event and the connection.

    The database is a connection string, or a function that returns a new connection.
    """

    def __init__(self, database: str | Callable[[], Connection[Any]], **options: Unpack[ConsumerOptions]) -> None:
        super().__init__(**options)
        if not isinstance(database, str) and not callable(database):
            raise TypeError(
                "a consumer must be able to reconnect: pass a connection string, or a function that connects"
            )
        self._database = database

    @contextmanager
    def _connect(self) -> Iterator[Database]:
        database = self._database
        with closing(Connection.connect(database) if isinstance(database, str) else database()) as connection:
            connection.commit()  # the function may have run SET
            connection.autocommit = True
            connection.isolation_level = IsolationLevel.READ_COMMITTED
            yield _Database(connection)


class OutboxTester(BaseTester):
    """Reads the outbox and delivers events on a test's connection."""

    def __init__(self, connection: Connection[Any], *, table: str = DEFAULT_TABLE) -> None:
        super().__init__(_Database(connection), table)
