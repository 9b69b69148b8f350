"""walpost for Django. The apps walpost.django.outbox and walpost.django.consumer have the migrations."""

import json
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Unpack, cast
from uuid import UUID

from asgiref.sync import sync_to_async
from django.conf import settings
from django.core.serializers.json import DjangoJSONEncoder
from django.db import DEFAULT_DB_ALIAS, connections, transaction

from walpost._consumer import BaseConsumer, ConsumerOptions
from walpost._database import Database, Handler, Rows
from walpost._errors import NoTransactionError
from walpost._event import Event
from walpost._inbox import logger
from walpost._outbox import DEFAULT_TABLE, EmitOptions, create_insert
from walpost._testing import BaseTester
from walpost.django._guard import only_connection

__all__ = ["Consumer", "OutboxTester", "aemit", "emit"]

# Every Consumer that has been created, for the command consume.
_consumers: list["Consumer"] = []


def emit(
    aggregate_type: str,
    aggregate_id: object,
    event_type: str,
    payload: object,
    *,
    using: str | None = None,
    **options: Unpack[EmitOptions],
) -> UUID:
    """Write an event in the open transaction of the database, and return its id. DjangoJSONEncoder encodes it."""
    connection = connections[using or DEFAULT_DB_ALIAS]
    if connection.get_autocommit():
        raise NoTransactionError(
            f"emit needs a transaction on the database {connection.alias!r}: "
            f"put the change and emit into one transaction.atomic(using={connection.alias!r})"
        )
    insert = create_insert(_encode, aggregate_type, aggregate_id, event_type, payload, options)
    # As with a failed save(), atomic() must roll back and drop its on_commit callbacks if the caller catches the error.
    with transaction.mark_for_rollback_on_error(connection.alias), connection.cursor() as cursor:
        cursor.execute(insert.sql, insert.parameters)
    return insert.event_id


aemit = sync_to_async(emit)


def _encode(payload: object) -> str:
    return json.dumps(payload, cls=DjangoJSONEncoder, allow_nan=False)


class _Database(Database):
    def __init__(self, alias: str) -> None:
        self._alias = alias
        self.upgrade_hint = (
            f"add walpost.django.consumer to INSTALLED_APPS, and run manage.py migrate --database {alias}. "
            "If that applies nothing, let your routers allow the app walpost_consumer there, and run "
            f"manage.py sqlmigrate walpost_consumer 0001 --database {alias} | manage.py dbshell --database {alias}"
        )

    @contextmanager
    def transaction(self) -> Iterator[None]:
        outermost = not connections[self._alias].in_atomic_block
        committed = []
        try:
            with transaction.atomic(self._alias):
                if outermost:
                    self.query("set transaction isolation level read committed")
                    transaction.on_commit(lambda: committed.append(True), self._alias)
                yield
        except Exception:
            if not committed:
                raise
            logger.exception("An on_commit callback failed. Its event is applied, and is not retried")

    def query(self, sql: str, parameters: Sequence[Any] | None = None) -> Rows:
        with connections[self._alias].cursor() as cursor:
            cursor.execute(sql, parameters)
            return [] if cursor.description is None else cursor.fetchall()

    def call(self, handler: Handler, event: Event) -> object:
        with only_connection(connections[self._alias]):
            return handler(event)

    def is_lost(self) -> bool:
        connection = connections[self._alias]
        # A handler that calls close_old_connections() fails each time, so that is no outage.
        return not connection.closed_in_transaction and bool(connection.connection.closed)


class _ConsumerDatabase(_Database):
    """Also looks after the handlers' connections to other databases, as Django does after each request."""

    def call(self, handler: Handler, event: Event) -> object:
        try:
            return super().call(handler, event)
        finally:
            for other in connections.all(initialized_only=True):
                if other.alias != self._alias and other.errors_occurred:
                    other.close_if_unusable_or_obsolete()


class Consumer(BaseConsumer[[Event]]):
    """A consumer whose handlers take the event, and run in transaction.atomic(using).

    Its Kafka settings add to the setting WALPOST_KAFKA. Create it in an app's consumers.py.
    """

    def __init__(self, *, using: str | None = None, **options: Unpack[ConsumerOptions]) -> None:
        options["kafka"] = {**getattr(settings, "WALPOST_KAFKA", {}), **options.get("kafka", {})}
        super().__init__(**options)
        self._alias = using or DEFAULT_DB_ALIAS
        _consumers.append(self)

    def _check(self) -> None:
        if self._alias not in connections or connections[self._alias].vendor != "postgresql":
            raise ValueError(f"consumer {self.group} needs a PostgreSQL database named {self._alias!r} in DATABASES")
        super()._check()

    @contextmanager
    def _connect(self) -> Iterator[Database]:
        try:
            transaction.set_autocommit(True, self._alias)  # with "AUTOCOMMIT": False, atomic() would not commit
            yield _ConsumerDatabase(self._alias)
        finally:
            connections.close_all()


class OutboxTester(BaseTester):
    """Reads the outbox on one of a test's databases, and delivers each event on its consumer's database."""

    def __init__(self, *, using: str | None = None, table: str = DEFAULT_TABLE) -> None:
        super().__init__(_Database(using or DEFAULT_DB_ALIAS), table)

    def _database_of(self, consumer: BaseConsumer[...]) -> Database:
        return _Database(cast(Consumer, consumer)._alias)
