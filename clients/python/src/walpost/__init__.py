"""Write events to a PostgreSQL outbox, and apply each event from Kafka once.

Import emit and Consumer from the module for your framework: walpost.django, walpost.sqlalchemy or walpost.psycopg.
"""

from walpost._consumer import BaseConsumer, run
from walpost._errors import ConsumerStoppedError, NoTransactionError
from walpost._event import Event, EventOptions, derive_id, uuid7
from walpost._outbox import EmitOptions
from walpost._repairs import ParkedEvent
from walpost._settings import ConsumerOptions
from walpost._tables import consumer_sql, outbox_sql

__all__ = [
    "BaseConsumer",
    "ConsumerOptions",
    "ConsumerStoppedError",
    "EmitOptions",
    "Event",
    "EventOptions",
    "NoTransactionError",
    "ParkedEvent",
    "consumer_sql",
    "derive_id",
    "outbox_sql",
    "run",
    "uuid7",
]
