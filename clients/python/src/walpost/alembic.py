"""Operations for an Alembic revision, and a filter for autogenerate."""

from alembic import op
from sqlalchemy import DDL

from walpost._tables import consumer_sql, outbox_sql

__all__ = ["create_consumer_tables", "create_outbox", "include_object"]

_TABLES = {
    "outbox_events",
    "processed_events",
    "parked_events",
    "consumer_positions",
    "consumer_floors",
    "consumer_groups",
    "consumer_starts",
}


def create_outbox() -> None:
    """Create the table outbox_events, unless it exists."""
    _execute(outbox_sql())


def create_consumer_tables() -> None:
    """Create or upgrade the consumer's tables and functions."""
    _execute(consumer_sql())


def include_object(item: object, name: str | None, kind: str, reflected: bool, other: object) -> bool:
    """Keep autogenerate from dropping walpost's tables. Pass this function to context.configure."""
    return kind != "table" or (getattr(item, "schema", None) != "walpost" and name not in _TABLES)


def _execute(script: str) -> None:
    op.execute(DDL(script.replace("%", "%%")))  # type: ignore[no-untyped-call]
