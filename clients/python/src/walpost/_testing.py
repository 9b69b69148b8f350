"""The part of OutboxTester that all frameworks share."""

import time

from walpost._consumer import BaseConsumer
from walpost._database import Database
from walpost._event import Event
from walpost._functions import Functions, Record, to_event
from walpost._inbox import Attempt
from walpost._outbox import quote_table
from walpost._tables import consumer_sql, outbox_sql

# The columns are those of to_event.
_EMITTED = """
select event_id::text, aggregate_type, aggregate_id, event_type,
       case when pg_typeof(payload) = 'bytea'::regtype then payload::text::bytea
            else convert_to(payload::text, 'UTF8') end,
       aggregate_version, schema_version, occurred_at, tenant_id, '', coalesce(names, '{{}}'), coalesce(texts, '{{}}')
  from {table}, lateral (
       select array_agg(key) as names, array_agg(convert_to(value, 'UTF8')) as texts
         from jsonb_each_text(case when jsonb_typeof(headers) = 'object' then headers end)) header
 order by seq"""


class BaseTester:
    """Lets tests read the outbox and deliver events, with PostgreSQL but without Kafka or a relay.

    Each method works within the test's transaction if there is one, and otherwise commits.
    """

    def __init__(self, database: Database, table: str) -> None:
        self._database = database
        self._table = quote_table(table)

    def create_tables(self) -> None:
        """Create the outbox and the consumer's tables, for a test database that is built without migrations."""
        with self._database.transaction():
            self._database.query(outbox_sql())
            self._database.query(consumer_sql())

    def emitted(self, event_type: str | None = None) -> list[Event]:
        """Return the outbox's events, or those of one type, in the order of their insertion."""
        with self._database.transaction():
            events = map(to_event, self._database.query(_EMITTED.format(table=self._table)))
        return [event for event in events if event_type in (None, event.type)]

    def deliver(self, consumer: BaseConsumer[...], event: Event) -> str:
        """Deliver an event, and return its outcome: apply, duplicate, stale or gap.

        A handler's exception is raised, and the event is not parked.
        """
        fields = {
            "id": event.id,
            "aggregate_type": event.aggregate_type,
            "aggregate_version": event.version,
            "event_type": event.type,
            "schema_version": event.schema_version,
            "occurred_at": event.occurred_at and event.occurred_at.isoformat(),
            "tenant_id": event.tenant_id,
        }
        headers = [*event.headers, *((name, str(value).encode()) for name, value in fields.items() if value)]
        topic = event.topic or consumer._settings.topics[0]
        record = Record(topic, 0, 0, event.aggregate_id.encode(), event.value, headers, int(time.time() * 1000))
        attempt = Attempt(Functions(self._database_of(consumer), consumer._settings), consumer._handlers)
        outcome, _ = attempt.run(lambda sql: sql.receive_record(record))[0]
        return outcome

    def clear_outbox(self) -> None:
        """Delete the outbox's events. The table refuses TRUNCATE."""
        with self._database.transaction():
            self._database.query(f"delete from {self._table}")

    def reset_consumer(self, consumer: BaseConsumer[...]) -> None:
        """Delete all that the consumer has recorded about its events."""
        database = self._database_of(consumer)
        with database.transaction():
            Functions(database, consumer._settings).reset_consumer()

    def _database_of(self, consumer: BaseConsumer[...]) -> Database:
        return self._database
