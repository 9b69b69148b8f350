"""Writes and consumes events with psycopg 3 and confluent-kafka."""

import json
import logging
import os
import secrets
import signal
import sys
import time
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


# ---- the consumer


class NeverWorks(Exception):
    """The event itself is wrong, so another try does not help. Its arguments: the event's id, and why."""


def consume(pool: ConnectionPool) -> None:
    stopping: list[int] = []
    for ending in signal.SIGTERM, signal.SIGINT:
        signal.signal(ending, lambda number, frame: stopping.append(number))
    kafka = Consumer(
        {
            "bootstrap.servers": os.environ["KAFKA_BROKERS"],
            "group.id": os.environ["CONSUMER"],
            "auto.offset.reset": "earliest",
            "enable.auto.offset.store": False,  # only what is stored below is committed
        }
    )
    # With a callback a partition is given away inside poll, and not in the middle of a record.
    kafka.subscribe([os.environ["TOPIC"]], on_revoke=lambda consumer, partitions: None)
    while not stopping:
        record = kafka.poll(1)
        if record is None:
            continue
        if record.error():  # such as a missing topic; the client tries again by itself
            logging.warning("Kafka: %s", record.error())
            continue
        try:
            handle(pool, record)
            kafka.store_offsets(record)
        except Exception as error:
            # Something is away. Nothing was committed, so the same record comes again.
            logging.warning("%s/%s, offset %s is tried again: %s", record.topic(), record.partition(), record.offset(), error)
            kafka.seek(TopicPartition(record.topic(), record.partition(), record.offset()))
            time.sleep(1)
    kafka.close()


def handle(pool: ConnectionPool, record: Message) -> None:
    while True:
        try:
            with pool.connection() as db:  # one transaction
                return process(db, record)
        except NeverWorks as error:
            # That transaction is rolled back. The event is kept, and only its aggregate waits. Then
            # the record is processed again: the failed event may be one that has waited for it.
            with pool.connection() as db:
                db.execute("select park_event(%s, %s, %s, %s, %s, %s, %s, %s, %s)", (os.environ["CONSUMER"], *error.args, *parts(record)))
            logging.error("event %s is parked: %s", *error.args)


def parts(record: Message) -> tuple[Any, ...]:
    """The record, as receive_event and park_event take it."""
    headers = [text.decode() if isinstance(text, bytes) else text for pair in record.headers() or [] for text in pair]
    return record.topic(), record.partition(), record.offset(), record.key(), record.value(), headers


def process(db: psycopg.Connection[Any], record: Message) -> None:
    # from_beginning is right where the topic still has the first event of each aggregate. Where it has
    # lost old records, a new consumer says false. Else older aggregates wait for their version 1 for ever.
    events = db.execute(
        "select * from receive_event(%s, %s, %s, %s, %s, %s, %s, from_beginning => true)",
        (os.environ["CONSUMER"], *parts(record)),
    )
    for event in events.fetchall():
        if event.outcome == "apply":
            try:
                apply(db, event)
            except psycopg.DataError as error:  # such as a number that is out of range
                raise NeverWorks(event.event_id, str(error)) from error
        elif event.outcome != "duplicate":  # gap: kept until the missing version comes; stale: never applied
            logging.warning("%s: %s %s version %s", event.outcome, event.aggregate_type, event.aggregate_id, event.aggregate_version)


def apply(db: psycopg.Connection[Any], event: Any) -> None:
    """The effect, in the transaction that db is in."""
    try:
        amount = int(json.loads(event.payload)["amount"])
    except (ValueError, TypeError, KeyError, OverflowError) as error:
        raise NeverWorks(event.event_id, f"the payload has no amount: {error!r}") from error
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
            with ConnectionPool(os.environ["DATABASE_URL"], kwargs={"row_factory": namedtuple_row}) as pool:
                consume(pool)
        case _:
            sys.exit("usage: psycopg_example.py write N START | consume")
