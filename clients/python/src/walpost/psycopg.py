"""walpost for psycopg 3."""

import json
from collections.abc import Callable, Hashable, Iterator, Sequence
from contextlib import AbstractContextManager, closing, contextmanager, suppress
from typing import Any, Unpack
from uuid import UUID

from psycopg import AsyncConnection, BaseConnection, Connection, Error, IsolationLevel, Rollback
from psycopg.adapt import PyFormat
from psycopg.rows import tuple_row
from psycopg.sql import Composable
from psycopg.types.json import Jsonb

from walpost._consumer import BaseConsumer
from walpost._database import IDLE, Database, Handler, Rows
from walpost._errors import NoTransactionError
from walpost._event import Event
from walpost._outbox import COLUMNS_SQL, DEFAULT_TABLE, EmitOptions, known_tables, quote_table, remember_table
from walpost._payloads import Encoder, encode_json
from walpost._settings import ConsumerOptions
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
    database, name = _identify_database(connection), options.pop("table", DEFAULT_TABLE)
    table = known_tables.get((database, name))
    if table is None:
        cursor = connection.cursor(row_factory=tuple_row).execute(COLUMNS_SQL, [quote_table(name)])
        table = remember_table(database, name, cursor.fetchall())
    insert = table.create_insert(_get_encoder(connection), aggregate_type, aggregate_id, event_type, payload, options)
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
    database, name = _identify_database(connection), options.pop("table", DEFAULT_TABLE)
    table = known_tables.get((database, name))
    if table is None:
        cursor = await connection.cursor(row_factory=tuple_row).execute(COLUMNS_SQL, [quote_table(name)])
        table = remember_table(database, name, await cursor.fetchall())
    insert = table.create_insert(_get_encoder(connection), aggregate_type, aggregate_id, event_type, payload, options)
    await connection.execute(insert.sql, insert.parameters)
    return insert.event_id


def _require_transaction(connection: BaseConnection[Any]) -> None:
    if connection.pgconn.transaction_status == IDLE:
        raise NoTransactionError("emit needs a transaction: put the change and emit into one connection.transaction()")


def _identify_database(connection: BaseConnection[Any]) -> Hashable:
    return connection.pgconn.host, connection.pgconn.port, connection.pgconn.db


def _get_encoder(connection: BaseConnection[Any]) -> Encoder:
    dumper = connection.adapters.get_dumper(Jsonb, PyFormat.TEXT)(Jsonb, connection)
    if getattr(dumper, "dumps", None) is json.dumps:
        return encode_json
    return lambda value: bytes(dumper.dump(Jsonb(value)) or b"")


class _Database(Database):
    _savepoint = "connection.transaction()"

    def __init__(self, connection: Connection[Any], *, may_lower_isolation: bool = True) -> None:
        super().__init__(may_lower_isolation)
        self._connection = connection
        self._cursor = connection.cursor(row_factory=tuple_row)
        check_statement = self.check_statement

        class CheckedCursor(connection.cursor_factory):  # type: ignore[name-defined,misc]
            def execute(self, query: object, *args: Any, **kwargs: Any) -> Any:
                check_statement(query.as_string(self) if isinstance(query, Composable) else query)
                return super().execute(query, *args, **kwargs)

        self._checked_cursor = CheckedCursor

    def format_upgrade_hint(self, schema: str | None) -> str:
        script = f"walpost.consumer_sql({f'{schema=}' if schema else ''})"
        return f"run connection.execute({script}) as their owner, and commit"

    def transaction(self) -> AbstractContextManager[object]:
        return self._connection.transaction()

    def query(self, sql: str, parameters: Sequence[object] | None = None) -> Rows:
        self._cursor.execute(sql, parameters, prepare=None if parameters else False)
        return [] if self._cursor.rownumber is None else self._cursor.fetchall()

    def _invoke(self, handler: Handler, event: Event) -> object:
        connection = self._connection
        usual_cursor, connection.cursor_factory = connection.cursor_factory, self._checked_cursor
        usual_rows = connection.row_factory
        try:
            with self._refusing(connection, "commit", "rollback"):
                return handler(event, connection)
        except Rollback as error:  # a test's transaction block would swallow it
            raise RuntimeError("the handler rolled the transaction back") from error
        finally:
            connection.cursor_factory = usual_cursor
            connection.row_factory = usual_rows

    def _get_status(self) -> int:
        return self._connection.pgconn.transaction_status


class _ConsumerDatabase(_Database):
    """A connection that only the consumer uses, and that is not in autocommit."""

    @contextmanager
    def transaction(self) -> Iterator[None]:
        try:
            yield
            self._connection.commit()
        except BaseException:
            with suppress(Error):  # the connection is then not reusable
                self._connection.rollback()
            raise

    def query_in_autocommit(self, sql: str, parameters: Sequence[object]) -> None:
        self._connection.autocommit = True  # the sweep's connection has no other use
        self.query(sql, parameters)

    def is_reusable(self) -> bool:
        return super().is_reusable() and self._get_status() == IDLE

    def _get_own_driver(self) -> object:
        return self._connection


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

    def _borrow(self) -> AbstractContextManager[Database]:
        return self._connect(check_isolation=False)

    @contextmanager
    def _connect(self, check_isolation: bool = True) -> Iterator[Database]:
        database = self._database
        with closing(Connection.connect(database) if isinstance(database, str) else database()) as connection:
            connection.commit()  # the function may have run SET
            connection.autocommit = False  # no statement commits by itself after a handler has ended the transaction
            own = _ConsumerDatabase(connection, may_lower_isolation=self._settings.read_committed)
            with own.transaction():
                [(level,)] = own.query("show transaction_isolation")
            connection.isolation_level = IsolationLevel.READ_COMMITTED
            if check_isolation:
                own.check_isolation(level)
            yield own


class OutboxTester(BaseTester):
    """Reads the outbox and delivers events on a test's connection."""

    def __init__(self, connection: Connection[Any], *, table: str = DEFAULT_TABLE) -> None:
        super().__init__(table)
        self._database = _Database(connection)

    def _get_database(self, consumer: BaseConsumer[...] | None) -> Database:
        return self._database
