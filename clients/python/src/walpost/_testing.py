"""The part of OutboxTester that all frameworks share."""

import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from functools import partial

from walpost._consumer import BaseConsumer
from walpost._database import Database
from walpost._event import Event
from walpost._functions import Delivery, Functions, Record, to_bytes, to_event
from walpost._outbox import COLUMNS_SQL, FIELDS, Table, quote_table
from walpost._tables import consumer_sql, outbox_sql

# The first columns are those of to_event. A field without a column is null.
_EMITTED = """
select {event_id}::text, {aggregate_type}, {aggregate_id}::text, {event_type}, {aggregate_version},
       coalesce({schema_version}, 1), {occurred_at}, {tenant_id}, {traceparent}, {tracestate},
       case when pg_typeof(payload) = 'bytea'::regtype then payload::text::bytea
            else convert_to(payload::text, 'UTF8') end,
       coalesce(names, '{{}}'), coalesce(texts, '{{}}')
  from {table} outbox, lateral (
       select array_agg(key) as names, array_agg(convert_to(value, 'UTF8')) as texts
         from jsonb_each_text(case when jsonb_typeof({headers}::jsonb) = 'object' then {headers}::jsonb end)) header
 order by outbox.{order}"""
# A savepoint's release checks no deferred constraint. The exception undoes the change of their mode.
_CHECK_CONSTRAINTS = """
do $$ begin set constraints all immediate; raise sqlstate 'WP999'; exception when sqlstate 'WP999' then end $$"""
# Nor does it end a SET LOCAL, with which a handler may have chosen its tenant.
_GET_SETTINGS = "select current_setting('role'), current_setting('search_path')"
_SET_SETTINGS = "select set_config('role', %s, true), set_config('search_path', %s, true)"


class BaseTester(ABC):
    """Lets tests read the outbox and deliver events, with PostgreSQL but without Kafka or a relay.

    Each method works within the test's transaction if there is one, and otherwise commits.
    """

    def __init__(self, table: str) -> None:
        self._table = table

    def create_tables(self, schema: str | None = None) -> None:
        """Create the outbox and the consumer's tables, for a test database that is built without migrations."""
        database = self._get_database(None)
        with database.transaction():
            database.query(outbox_sql())
            database.query(consumer_sql(schema))

    def emitted(self, event_type: str | None = None) -> list[Event]:
        """Return the outbox's events, or those of one type, in the order of their insertion."""
        database = self._get_database(None)
        with database.transaction():
            table = Table(self._table, database.query(COLUMNS_SQL, [quote_table(self._table)]))
            names = dict.fromkeys(FIELDS, "null") | table.columns
            order = "ctid" if table.is_debeziums else "seq"
            rows = database.query(_EMITTED.format(table=table.name, order=order, **names))
        events = [
            to_event(row, "", to_bytes(value), list(zip(keys, map(to_bytes, values), strict=True)))
            for *row, value, keys, values in rows
        ]
        return [event for event in events if event_type in (None, event.type)]

    def deliver(self, consumer: BaseConsumer[...], event: Event) -> str:
        """Deliver an event and all that it releases, and return its outcome: apply, duplicate, stale, gap or ignored.

        A handler's exception is raised, and the event is not parked.
        """
        handlers = consumer._handlers
        sql = Functions(self._get_database(consumer), consumer._settings)
        with sql.database.transaction():
            sql.require_version()

        def apply(query: Callable[[], Delivery | None]) -> Delivery | None:
            with sql.database.transaction():
                delivery = query()
                if delivery is not None and delivery.outcome == "apply" and delivery.event is not None:
                    # A test has no other instance, so the types that Django's migrate has stored do not count.
                    if delivery.event.type and delivery.reason != "failed" and not handlers.has(delivery.event):
                        handlers.log_ignored(delivery.event)
                        sql.database.finish()
                        return delivery._replace(outcome="ignored")
                    [usual] = sql.database.query(_GET_SETTINGS)
                    handlers.call(sql.database, delivery.event)
                    sql.database.query(_CHECK_CONSTRAINTS)
                    sql.database.query(_SET_SETTINGS, usual)
                    sql.database.finish()
                return delivery

        record = _to_record(event, event.topic or consumer._settings.topics[0])
        first = last = apply(partial(sql.receive_one, None, record))
        while last is not None and last.due is not None:
            last = apply(partial(sql.retry_one, last.due))
        assert first is not None
        return first.outcome

    def clear_outbox(self) -> None:
        """Delete the outbox's events. The table refuses TRUNCATE."""
        database = self._get_database(None)
        with database.transaction():
            database.query(f"delete from {quote_table(self._table)}")

    def reset_consumer(self, consumer: BaseConsumer[...]) -> None:
        """Delete all that the consumer has recorded about its events."""
        database = self._get_database(consumer)
        with database.transaction():
            Functions(database, consumer._settings).reset_consumer()

    @abstractmethod
    def _get_database(self, consumer: BaseConsumer[...] | None) -> Database:
        """Return the test's connection to the consumer's database, or with None to the outbox's."""


def _to_record(event: Event, topic: str) -> Record:
    fields = {
        "id": event.id,
        "aggregate_type": event.aggregate_type,
        "aggregate_version": event.version,
        "event_type": event.type,
        "schema_version": event.schema_version,
        "occurred_at": event.occurred_at and event.occurred_at.isoformat(),
        "tenant_id": event.tenant_id,
        "traceparent": event.traceparent,
        "tracestate": event.tracestate,
    }
    headers = [*event.headers, *((name, str(value).encode()) for name, value in fields.items() if value)]
    return Record(topic, 0, 0, event.aggregate_id.encode(), event.value, headers, int(time.time() * 1000))
