"""Writes events on Django's connections."""

from typing import Any, Unpack
from uuid import UUID
from weakref import WeakSet

from asgiref.sync import sync_to_async
from django.core.serializers.json import DjangoJSONEncoder
from django.db import DEFAULT_DB_ALIAS, connections, transaction

from walpost._errors import NoTransactionError
from walpost._outbox import COLUMNS_SQL, DEFAULT_TABLE, EmitOptions, known_tables, quote_table, remember_table
from walpost._payloads import to_json_value

# The atomic blocks of the tests that have a tester. Production has no such block, so emit does not count it.
test_blocks: WeakSet[transaction.Atomic] = WeakSet()


class _Encoder(DjangoJSONEncoder):
    def default(self, o: object) -> object:
        try:
            return super().default(o)
        except TypeError:
            return to_json_value(o)


_encode = _Encoder(allow_nan=False).encode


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
    if connection.get_autocommit() or _has_only_test_blocks(connection):
        raise NoTransactionError(
            f"emit needs a transaction on the database {connection.alias!r}: "
            f"put the change and emit into one transaction.atomic(using={connection.alias!r})"
        )
    database, name = (connection.alias, connection.settings_dict["NAME"]), options.pop("table", DEFAULT_TABLE)
    table = known_tables.get((database, name))
    with connection.cursor() as cursor:
        if table is None:
            with transaction.mark_for_rollback_on_error(connection.alias):
                cursor.execute(COLUMNS_SQL, [quote_table(name)])
            table = remember_table(database, name, cursor.fetchall())
        insert = table.create_insert(_encode, aggregate_type, aggregate_id, event_type, payload, options)
        # As with a failed save(), atomic() must roll back and drop its callbacks if the caller catches the error.
        with transaction.mark_for_rollback_on_error(connection.alias):
            cursor.execute(insert.sql, insert.parameters)  # type: ignore[arg-type]
    return insert.event_id


aemit = sync_to_async(emit)


def _has_only_test_blocks(connection: Any) -> bool:
    blocks = connection.atomic_blocks
    return any(block in test_blocks for block in blocks) and all(block._from_testcase for block in blocks)
