"""Passes records to a consumer's inbox, without Kafka."""

import threading
from contextlib import closing
from typing import Any

import walpost
from walpost import BaseConsumer
from walpost._functions import Record
from walpost._inbox import Inbox

BILLING: Any = {"group": "billing", "topics": ["orders"], "kafka": {"bootstrap.servers": "127.0.0.1:1"}}
FAILED = "select aggregate_id from parked_events where reason = 'failed' and resolved_at is null order by 1"
LOSE_CONNECTION = "select pg_terminate_backend(pg_backend_pid()), pg_sleep(10)"


def open_inbox(consumer: BaseConsumer[...], stop: threading.Event | None = None) -> closing[Inbox]:
    inbox = Inbox(consumer._connect, consumer._settings, consumer._handlers, stop or threading.Event())
    with inbox.sql.database.transaction():
        inbox.sql.open_partition("orders", 0, -1, "", 0)
    return closing(inbox)


def create_record(key: str, offset: int = 0, value: bytes | None = b"{}", **headers: object) -> Record:
    fields = {"id": walpost.uuid7(), "event_type": "Placed", **headers}
    encoded = [(name, str(text).encode()) for name, text in fields.items()]
    return Record("orders", 0, offset, key.encode(), value, encoded, -1)


def receive(inbox: Inbox, key: str, **headers: Any) -> None:
    """Receive a record, and the events that it releases."""
    due = inbox.receive(0, create_record(key, **headers))
    while due and (delivery := inbox.retry(due)):
        due = delivery.due
