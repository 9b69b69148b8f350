"""Writes and consumes events with psycopg 3 and confluent-kafka."""

import json
import logging
import os
import re
import secrets
import signal
import sys
import time
from collections.abc import Callable
from contextlib import closing
from threading import Thread
from typing import Any
from uuid import UUID

import psycopg
from confluent_kafka import Consumer, Message, TopicPartition
from psycopg.rows import namedtuple_row
from psycopg.types.json import Jsonb
from psycopg_pool import ConnectionPool

# ---- the writer

AS_ROW = """insert into outbox_events (event_id, aggregate_type, aggregate_id,
                  aggregate_version, event_type, payload, occurred_at)
           values (%s, 'account', %s, %s, 'Deposited', %s, now())"""

# The same event without a table, for walpost run --source message.
AS_MESSAGE = """select pg_logical_emit_message(true, 'outbox', jsonb_build_object(
    'event_id', %s::uuid, 'aggregate_type', 'account', 'aggregate_id', %s::text,
    'aggregate_version', %s::bigint, 'event_type', 'Deposited', 'payload', %s::jsonb,
    'occurred_at', now())::text)"""


def write(db: psycopg.Connection, n: int, start: int) -> None:
    for i in range(start, start + n):
        # Once per event, before the first try: a try after an error has the same id.
        event_id = uuid7()
        # Not two executes without this block: the event would outlive a rollback.
        with db.transaction():
            deposit(db, event_id, f"acct-{i % 7}", i)
            if i % 10 == 9:
                raise psycopg.Rollback  # takes the event along


def deposit(db: psycopg.Connection, event_id: UUID, account: str, i: int) -> None:
    """Changes the account and writes the event, in the transaction that db is in."""
    # The aggregate first: the update locks its row. A version that was read before
    # the lock, and raised here, would be given twice.
    row = db.execute(
        """update account set balance = balance + 1, version = version + 1
            where id = %s returning version""",
        (account,),
    ).fetchone()
    if row is None:
        raise LookupError(f"there is no account {account}")
    # The event last, on the same connection.
    db.execute(
        AS_MESSAGE if os.environ.get("OUTBOX") == "message" else AS_ROW,
        (event_id, account, row[0], Jsonb({"amount": 1, "n": i})),
    )


def uuid7() -> UUID:
    """A UUID of version 7: milliseconds, then random bits. Python 3.14 has uuid.uuid7()."""
    value = time.time_ns() // 1_000_000 << 80 | secrets.randbits(80)
    value = value & ~(0xF << 76) | 0x7 << 76  # the version
    value = value & ~(0x3 << 62) | 0x2 << 62  # the variant
    return UUID(int=value)


# ---- the consumer: copy this part

NAME = os.environ.get("CONSUMER")
# SQLSTATEs that are not the event's fault, such as a deadlock. 25P02 means that the handler has caught an error.
OUTAGE = re.compile("(?!25P02)(08|25|40|53|55|57|58)")
NOT_AN_EVENT = "22023"
# Set from_beginning to false unless this group will read the first event of each aggregate.
RECORD = "%s, %s, %s, %s, %s, %s, %s, to_timestamp(nullif(%s::bigint, -1) / 1000.0), from_beginning => true"
# The probe fails if the handler has caught a statement's error, or has violated a deferred constraint.
# COMMIT would roll back the former without an error, and could not trace the latter to its event.
PROBE = "set constraints all immediate; set constraints all deferred"


def sqlstate(error: Exception) -> str:
    return getattr(error, "sqlstate", None) or ""


def process(pool: ConnectionPool, query: str, park: str, *record: Any) -> bool:
    """Applies the query's events in one transaction, and reports whether there were any. The pool must use autocommit."""
    with pool.connection() as db:
        while True:  # parking rolls back the other events too, so the query runs again
            in_handler = None
            try:
                with db.transaction():
                    events = db.cursor(row_factory=namedtuple_row).execute(query, (NAME, *record)).fetchall()
                    for event in events:
                        in_handler = event.event_id
                        if event.outcome == "apply":
                            apply(db, event)
                            db.execute(PROBE, prepare=False)
                        elif event.outcome != "duplicate":
                            logging.warning("event %s: %s", event.event_id, event.outcome)
                    in_handler = None
                if in_handler:  # the block above swallows psycopg.Rollback
                    raise RuntimeError("the handler rolled the transaction back")
                return bool(events)
            except Exception as error:
                # A retry has no record. It also backs off after a timeout, or it would block the other retries.
                if in_handler is None or db.broken or (record and OUTAGE.match(sqlstate(error))):
                    raise
                db.execute(park, (NAME, in_handler, repr(error), *record))
                logging.error("event %s is parked: %r", in_handler, error)


def receive(pool: ConnectionPool, r: Message) -> None:
    names = [name.replace("\0", "\ufffd") for name, _ in r.headers() or []]
    values = [value for _, value in r.headers() or []]
    record = r.topic(), r.partition(), r.offset(), r.key(), r.value(), names, values, r.timestamp()[1]
    process(pool, f"select * from receive_record(%s, {RECORD})", f"select park_record(%s, %s, %s, {RECORD})", *record)


def retry(pool: ConnectionPool) -> None:
    while process(pool, "select * from retry_parked(%s)", "select park_record(%s, %s, %s)"):
        pass


def sweep(pool: ConnectionPool) -> None:
    """Forgets old event ids. The interval must exceed the retention of both topic and outbox."""
    with pool.connection() as db:
        db.execute("call sweep_consumer(%s, interval '30 days')", (NAME,))


def repeat(pool: ConnectionPool, seconds: int, task: Callable[..., None]) -> None:
    """Runs a task at an interval, also after it has failed. An interval of 0 turns it off."""
    while seconds > 0:
        time.sleep(seconds)
        try:
            task(pool)
        except Exception:
            logging.exception("%s failed", task.__name__)


def consume(pool: ConnectionPool) -> None:
    stopping: list[int] = []
    for ending in signal.SIGTERM, signal.SIGINT:
        signal.signal(ending, lambda number, frame: stopping.append(number))
    Thread(target=repeat, args=(pool, 5, retry), daemon=True).start()
    Thread(target=repeat, args=(pool, int(os.environ.get("SWEEP_SECONDS", 3600)), sweep), daemon=True).start()
    config = {
        "bootstrap.servers": os.environ["KAFKA_BROKERS"],
        "group.id": NAME,
        "auto.offset.reset": "earliest",
        "enable.auto.offset.store": False,  # only what is stored below is committed
        "allow.auto.create.topics": False,
        "topic.metadata.refresh.interval.ms": 10_000,  # by default, a new topic can go unnoticed for five minutes
    }
    with closing(Consumer(config)) as kafka:
        # With a callback, a partition is revoked inside poll, and not in the middle of a record.
        kafka.subscribe([os.environ["TOPIC"]], on_revoke=lambda consumer, partitions: None)
        while not stopping:
            record = kafka.poll(1)
            if record is None:
                continue
            if record.error():  # such as a missing topic; the client retries by itself
                logging.warning("Kafka: %s", record.error())
                continue
            try:
                receive(pool, record)
                kafka.store_offsets(record)
            except Exception as error:
                if sqlstate(error) == NOT_AN_EVENT:
                    sys.exit(str(error))
                logging.warning("%s/%s offset %s is tried again: %s", record.topic(), record.partition(), record.offset(), error)
                kafka.seek(TopicPartition(record.topic(), record.partition(), record.offset()))
                time.sleep(1)


# ---- the bank's handler


def apply(db: psycopg.Connection[Any], event: Any) -> None:
    """The effect, in the transaction that db is in."""
    # A record without a type header counts as a deposit, the bank's only event. If your writer has several types, raise instead.
    if event.event_type not in ("Deposited", ""):
        return
    if event.schema_version != 1:  # the event is parked until a release knows its version
        raise ValueError(f"unknown schema version {event.schema_version} of {event.event_type}")
    amount = int(json.loads(event.payload)["amount"])
    db.execute(
        """insert into account_view as v (id, balance, events) values (%s, %s, 1)
           on conflict (id) do update
              set balance = v.balance + excluded.balance, events = v.events + 1""",
        (event.aggregate_id, amount),
    )


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["write", n, start]:
            # Autocommit on: db.transaction() is then always a transaction of its own. With it off,
            # an execute before the block begins one that the block does not commit.
            with psycopg.connect(os.environ["DATABASE_URL"], autocommit=True) as db:
                write(db, int(n), int(start))
        case ["consume"]:
            with ConnectionPool(os.environ["DATABASE_URL"], kwargs={"autocommit": True}) as pool:
                consume(pool)
        case _:
            sys.exit("usage: psycopg_example.py write N START | consume")
