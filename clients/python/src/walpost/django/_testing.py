"""The tester for Django."""

from contextlib import suppress
from typing import Any, cast

from django.db import DEFAULT_DB_ALIAS, connections

from walpost._consumer import BaseConsumer
from walpost._database import Database
from walpost._outbox import DEFAULT_TABLE
from walpost._tables import qualify
from walpost._testing import BaseTester
from walpost.django._consumer import Consumer, consumers, get_schema
from walpost.django._database import AliasDatabase
from walpost.django._emit import test_blocks


class OutboxTester(BaseTester):
    """Reads the outbox on one of a test's databases, and delivers each event on its consumer's database.

    From its creation to the end of the test, emit does not count the test's own transaction, which production lacks.
    """

    def __init__(self, *, using: str | None = None, table: str = DEFAULT_TABLE) -> None:
        super().__init__(table)
        self._alias = using or DEFAULT_DB_ALIAS
        discount_test_transactions()

    def create_tables(self, schema: str | None = None) -> None:
        super().create_tables(schema or get_schema())

    def _get_database(self, consumer: BaseConsumer[...] | None) -> Database:
        if consumer is None:
            return AliasDatabase(self._alias)
        return AliasDatabase(cast(Consumer, consumer)._alias, may_lower_isolation=consumer._settings.read_committed)


def discount_test_transactions() -> None:
    """Make emit refuse an event that has only the running test's transaction."""
    for connection in connections.all(initialized_only=True):
        blocks: list[Any] = connection.atomic_blocks
        test_blocks.update([block for block in blocks if block._from_testcase][-1:])


def reset_committed_tables() -> None:
    """Empty walpost's tables in each database that the test may use, unless a rollback will."""
    from django.test.testcases import DatabaseOperationForbidden

    for connection in connections.all(initialized_only=True):
        if connection.vendor != "postgresql" or connection.in_atomic_block:
            continue
        tester = OutboxTester(using=connection.alias)
        with suppress(DatabaseOperationForbidden):
            if _has_table(connection.alias, DEFAULT_TABLE):
                tester.clear_outbox()
            for consumer in consumers:
                table = qualify(consumer._settings.schema, "parked_events")
                if consumer._alias == connection.alias and _has_table(connection.alias, table):
                    tester.reset_consumer(consumer)


def _has_table(alias: str, table: str) -> bool:
    return bool(AliasDatabase(alias).query("select to_regclass(%s) is not null", [table])[0][0])
