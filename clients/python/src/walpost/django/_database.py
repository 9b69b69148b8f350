"""A consumer's transactions on Django's connections."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import copy_context
from functools import partial
from typing import Any

from django.db import connections, transaction

from walpost._database import FAILED, READ_ONLY, Database, Handler, Rows
from walpost._errors import logger, sqlstate
from walpost._event import Event
from walpost.django._guard import checking_queries


class AliasDatabase(Database):
    """The calling thread's connection to one of Django's databases."""

    _savepoint = "a nested atomic()"

    def __init__(self, alias: str, *, may_lower_isolation: bool = True) -> None:
        super().__init__(may_lower_isolation)
        self._connection: Any = connections[alias]
        self._checked_driver: object = None
        self._is_read_committed = False
        # The on_commit callbacks of the transaction's handlers, or None in a savepoint.
        self._callbacks: list[Callable[[], object]] | None = None

    def format_upgrade_hint(self, schema: str | None) -> str:
        alias = self._connection.alias
        setting = f"set WALPOST_SCHEMA = {schema!r}, " if schema else ""
        return (
            f"{setting}add walpost.django.consumer to INSTALLED_APPS, and run manage.py migrate --database {alias}. "
            "If that applies nothing, let your routers allow the app walpost_consumer there, and run "
            f"manage.py sqlmigrate walpost_consumer 0001 --database {alias} | manage.py dbshell --database {alias}"
        )

    @contextmanager
    def transaction(self) -> Iterator[None]:
        is_outermost = not self._connection.in_atomic_block and self._connection.get_autocommit()
        callbacks = self._callbacks = [] if is_outermost else None
        with transaction.atomic(self._connection.alias):
            if is_outermost:
                self._set_isolation()
            yield
        for callback in callbacks or ():
            try:
                callback()
            except Exception:
                logger.exception("An on_commit callback failed. Its event is applied, and is not retried")

    def query(self, sql: str, parameters: Sequence[Any] | None = None) -> Rows:
        with self._connection.cursor() as cursor:
            cursor.execute(sql, parameters)
            # The cursor's description would tell too, but psycopg builds it anew for each call.
            return cursor.fetchall() if sql.lstrip().startswith(("select", "show")) else []

    def is_reusable(self) -> bool:
        driver = self._connection.connection
        return super().is_reusable() and (driver is None or not driver.closed)

    def _set_isolation(self) -> None:
        """Set the transaction's isolation level, unless the connection's default is right."""
        if self._connection.connection is not self._checked_driver:
            [(default,)] = self.query("show transaction_isolation")  # unlike a query, it leaves the level changeable
            self.check_isolation(default)
            self._is_read_committed = default == "read committed"
            self._checked_driver = self._connection.connection
        if not self._is_read_committed:
            self.query("set transaction isolation level read committed")

    def _invoke(self, handler: Handler, event: Event) -> object:
        connection = self._connection
        with (
            checking_queries(connection, self.check_statement),
            self._refusing(connection.connection, "commit", "rollback"),
            self._keeping_contexts(),
        ):
            result = handler(event)
        if self._callbacks is not None:  # Django would drop the callbacks after one that fails
            self._callbacks += [callback for _, callback, _ in connection.run_on_commit]
            connection.run_on_commit.clear()
        return result

    @contextmanager
    def _keeping_contexts(self) -> Iterator[None]:
        """Let each on_commit callback run with the context variables of its registration, such as a tenant."""
        connection = self._connection
        register = connection.on_commit

        def on_commit(func: Callable[[], object], robust: bool = False) -> None:
            if self._callbacks is not None and callable(func):
                func = partial(copy_context().run, func)
            register(func, robust)

        connection.on_commit = on_commit
        try:
            yield
        finally:
            del connection.on_commit

    def _get_status(self) -> int:
        if self._connection.needs_rollback:
            return FAILED
        return int(self._connection.connection.info.transaction_status)


class ConsumerDatabase(AliasDatabase):
    """The connections of a thread that only the consumer uses."""

    @contextmanager
    def transaction(self) -> Iterator[None]:
        self._enable_autocommit()
        try:
            with super().transaction():
                yield
        except Exception as error:
            if sqlstate(error) == READ_ONLY and self._connection.connection is not None:
                self._connection.connection.close()  # or Django's pool would keep it
            raise

    def query_in_autocommit(self, sql: str, parameters: Sequence[object]) -> None:
        self._enable_autocommit()
        self.query(sql, parameters)

    def _get_own_driver(self) -> object:
        return None if self._callbacks is None else self._connection.connection

    def _enable_autocommit(self) -> None:
        if not self._connection.get_autocommit():  # with "AUTOCOMMIT": False, atomic() would not commit
            self._connection.set_autocommit(True)

    def _invoke(self, handler: Handler, event: Event) -> object:
        """Also look after the handler's connections to other databases, as Django does after each request."""
        try:
            return super()._invoke(handler, event)
        finally:
            for other in connections.all(initialized_only=True):
                if other is not self._connection and other.errors_occurred:
                    other.close_if_unusable_or_obsolete()
