"""Operations for an Alembic revision. Importing this module also keeps walpost's tables out of autogenerate."""

from typing import Any

from alembic import op, util
from alembic.autogenerate import comparators
from alembic.autogenerate.api import AutogenContext
from alembic.operations.ops import UpgradeOps
from sqlalchemy import DDL, text

from walpost._tables import consumer_sql, outbox_sql

__all__ = ["create_consumer_tables", "create_outbox", "include_object"]

_CONSUMER_TABLES = [
    "processed_events",
    "parked_events",
    "consumer_positions",
    "consumer_floors",
    "consumer_groups",
    "consumer_starts",
]

# _OWN_TABLES finds the relay's tables, each outbox with its partitions, and the consumer's tables. Those are beside
# its functions, so a service's own processed_events is not among them.
_OWN_TABLES = text("""
select nspname::text, relname::text, pg_table_is_visible(c.oid)
  from pg_class c join pg_namespace n on n.oid = relnamespace,
       lateral (select coalesce(pg_partition_root(c.oid), c.oid) as oid) root
 where relkind in ('r', 'p') and (
       nspname = 'walpost'
       or exists (select from pg_class r where r.oid = root.oid and r.relname = 'outbox_events')
       or exists (select from pg_trigger where tgrelid = root.oid and tgname = 'walpost_append_only')
       or relname::text = any (:consumer_tables)
          and exists (select from pg_proc where pronamespace = n.oid and proname = 'receive_record'))""")

# Alembic before 1.18 has no priorities, and runs its own comparators first.
_LAST: dict[str, Any] = {"priority": util.DispatchPriority.LAST} if hasattr(util, "DispatchPriority") else {}


def create_outbox() -> None:
    """Create the table outbox_events, unless it exists."""
    _execute(outbox_sql())


def create_consumer_tables(schema: str | None = None) -> None:
    """Create or upgrade the consumer's tables and functions, in that schema or else in the search path's first."""
    _execute(consumer_sql(schema))


def include_object(item: object, name: str | None, kind: str, reflected: bool, other: object) -> bool:
    """Exclude walpost's tables by their names, as a filter for context.configure."""
    is_own = getattr(item, "schema", None) == "walpost" or name in ("outbox_events", *_CONSUMER_TABLES)
    return kind != "table" or not is_own


@comparators.dispatch_for("schema", **_LAST)
def _remove_own_tables(context: AutogenContext, upgrade: UpgradeOps, schemas: object) -> None:
    """Remove the generated operations that would drop or change one of walpost's tables."""
    connection = context.connection
    if connection is None or connection.dialect.name != "postgresql":
        return
    rows = connection.execute(_OWN_TABLES, {"consumer_tables": _CONSUMER_TABLES}).all()
    own = {(schema, name) for schema, name, _ in rows} | {(None, name) for _, name, is_visible in rows if is_visible}
    upgrade.ops[:] = [
        each for each in upgrade.ops if (getattr(each, "schema", None), getattr(each, "table_name", None)) not in own
    ]


def _execute(script: str) -> None:
    op.execute(DDL(script.replace("%", "%%")))  # type: ignore[no-untyped-call]
