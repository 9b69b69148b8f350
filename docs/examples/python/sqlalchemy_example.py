"""Writes and consumes events with SQLAlchemy 2 and confluent-kafka."""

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
from datetime import UTC, datetime
from threading import Thread
from typing import Any
from uuid import UUID

from confluent_kafka import Consumer, Message, TopicPartition
from sqlalchemy import TIMESTAMP, create_engine, make_url
from sqlalchemy.dialects.postgresql import JSONB
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column


class Base(DeclarativeBase):
    type_annotation_map = {datetime: TIMESTAMP(timezone=True), dict[str, Any]: JSONB}


class Account(Base):
    __tablename__ = "account"

    id: Mapped[str] = mapped_column(primary_key=True)
    balance: Mapped[int]
    version: Mapped[int]


class OutboxEvent(Base):
    """A row of the outbox. PostgreSQL fills seq and created_at: do not map them."""

    __tablename__ = "outbox_events"

    event_id: Mapped[UUID] = mapped_column(primary_key=True)
    aggregate_type: Mapped[str]
    aggregate_id: Mapped[str]
    aggregate_version: Mapped[int]
    event_type: Mapped[str]
    payload: Mapped[dict[str, Any]]
    occurred_at: Mapped[datetime]


def deposit(session: Session, event_id: UUID, account_id: str, i: int) -> None:
    """Changes the account and writes the event, in the session's transaction."""
    # With the lock: an account that was read without it has an old version, and two
    # writers would give the same one. populate_existing reads the row again also when
    # the session has the account already.
    account = session.get_one(Account, account_id, with_for_update=True, populate_existing=True)
    account.balance += 1
    account.version += 1
    # The aggregate first: without this flush the unit of work orders the statements,
    # and where nobody took the lock above, the event could come before the row's lock.
    session.flush()
    # On the session, never on a connection of its own (engine.begin()), and not in
    # an "after_commit" event: both can be separated from the change by a crash.
    session.add(
        OutboxEvent(
            event_id=event_id,
            aggregate_type="account",
            aggregate_id=account.id,
            aggregate_version=account.version,
            event_type="Deposited",
            payload={"amount": 1, "n": i},
            occurred_at=datetime.now(UTC),
        )
    )
    session.flush()


engine = create_engine(make_url(os.environ["DATABASE_URL"]).set(drivername="postgresql+psycopg"))


def write(n: int, start: int) -> None:
    for i in range(start, start + n):
        event_id = uuid7()  # once per event, before the first try
        with Session(engine) as session:
            deposit(session, event_id, f"acct-{i % 7}", i)
            if i % 10 == 9:
                session.rollback()  # takes the event along
            else:
                session.commit()  # without it the end of the block rolls back, silently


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
    return getattr(error.__cause__, "sqlstate", None) or ""


def process(query: str, park: str, *record: Any) -> bool:
    """Applies the query's events in one transaction, and reports whether there were any."""
    while True:  # parking rolls back the other events too, so the query runs again
        in_handler = None
        try:
            with Session(engine) as session, session.begin():
                events = session.connection().exec_driver_sql(query, (NAME, *record)).all()
                for event in events:
                    in_handler = event.event_id
                    if event.outcome == "apply":
                        apply(session, event)
                        session.flush()  # the probe checks only what the server has received
                        session.connection().exec_driver_sql(PROBE)
                    elif event.outcome != "duplicate":
                        logging.warning("event %s: %s", event.event_id, event.outcome)
                in_handler = None
            return bool(events)
        except Exception as error:
            # A retry has no record. It also backs off after a timeout, or it would block the other retries.
            if in_handler is None or getattr(error, "connection_invalidated", False) or (record and OUTAGE.match(sqlstate(error))):
                raise
            with engine.begin() as db:
                db.exec_driver_sql(park, (NAME, in_handler, repr(error), *record))
            logging.error("event %s is parked: %r", in_handler, error)


def receive(r: Message) -> None:
    names = [name.replace("\0", "\ufffd") for name, _ in r.headers() or []]
    values = [value for _, value in r.headers() or []]
    record = r.topic(), r.partition(), r.offset(), r.key(), r.value(), names, values, r.timestamp()[1]
    process(f"select * from receive_record(%s, {RECORD})", f"select park_record(%s, %s, %s, {RECORD})", *record)


def retry() -> None:
    while process("select * from retry_parked(%s)", "select park_record(%s, %s, %s)"):
        pass


def sweep() -> None:
    """Forgets old event ids. The interval must exceed the retention of both topic and outbox."""
    with engine.connect().execution_options(isolation_level="AUTOCOMMIT") as db:
        db.exec_driver_sql("call sweep_consumer(%s, interval '30 days')", (NAME,))


def repeat(seconds: int, task: Callable[..., None]) -> None:
    """Runs a task at an interval, also after it has failed. An interval of 0 turns it off."""
    while seconds > 0:
        time.sleep(seconds)
        try:
            task()
        except Exception:
            logging.exception("%s failed", task.__name__)


def consume() -> None:
    stopping: list[int] = []
    for ending in signal.SIGTERM, signal.SIGINT:
        signal.signal(ending, lambda number, frame: stopping.append(number))
    Thread(target=repeat, args=(5, retry), daemon=True).start()
    Thread(target=repeat, args=(int(os.environ.get("SWEEP_SECONDS", 3600)), sweep), daemon=True).start()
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
                receive(record)
                kafka.store_offsets(record)
            except Exception as error:
                if sqlstate(error) == NOT_AN_EVENT:
                    sys.exit(str(error.__cause__))
                logging.warning("%s/%s offset %s is tried again: %s", record.topic(), record.partition(), record.offset(), error)
                kafka.seek(TopicPartition(record.topic(), record.partition(), record.offset()))
                time.sleep(1)


# ---- the bank's handler


class AccountView(Base):
    __tablename__ = "account_view"

    id: Mapped[str] = mapped_column(primary_key=True)
    balance: Mapped[int]
    events: Mapped[int]


def apply(session: Session, event: Any) -> None:
    """The effect. Events of one account come one after the other, so nobody else makes its view."""
    # A record without a type header counts as a deposit, the bank's only event. If your writer has several types, raise instead.
    if event.event_type not in ("Deposited", ""):
        return
    if event.schema_version != 1:  # the event is parked until a release knows its version
        raise ValueError(f"unknown schema version {event.schema_version} of {event.event_type}")
    amount = int(json.loads(event.payload)["amount"])
    view = session.get(AccountView, event.aggregate_id)
    if view is None:
        view = AccountView(id=event.aggregate_id, balance=0, events=0)
        session.add(view)
    view.balance += amount
    view.events += 1


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["write", n, start]:
            write(int(n), int(start))
        case ["consume"]:
            consume()
        case _:
            sys.exit("usage: sqlalchemy_example.py write N START | consume")
