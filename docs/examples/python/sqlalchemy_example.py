"""Writes and consumes events with SQLAlchemy 2 and confluent-kafka."""

import json
import logging
import os
import secrets
import signal
import sys
import time
from datetime import UTC, datetime
from typing import Any
from uuid import UUID

from confluent_kafka import Consumer, Message, TopicPartition
from sqlalchemy import TIMESTAMP, create_engine, make_url, text
from sqlalchemy.dialects.postgresql import JSONB
from sqlalchemy.exc import DataError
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


# ---- the consumer; psycopg_example says why it is so


class AccountView(Base):
    __tablename__ = "account_view"

    id: Mapped[str] = mapped_column(primary_key=True)
    balance: Mapped[int]
    events: Mapped[int]


class NeverWorks(Exception):
    """No further try helps this event. The arguments are its id, and the reason."""


def consume() -> None:
    stopping: list[int] = []
    for ending in signal.SIGTERM, signal.SIGINT:
        signal.signal(ending, lambda number, frame: stopping.append(number))
    kafka = Consumer(
        {
            "bootstrap.servers": os.environ["KAFKA_BROKERS"],
            "group.id": os.environ["CONSUMER"],
            "auto.offset.reset": "earliest",
            "enable.auto.offset.store": False,
        }
    )
    kafka.subscribe([os.environ["TOPIC"]], on_revoke=lambda consumer, partitions: None)
    while not stopping:
        record = kafka.poll(1)
        if record is None:
            continue
        if record.error():  # such as a missing topic; the client tries again by itself
            logging.warning("Kafka: %s", record.error())
            continue
        try:
            handle(record)
            kafka.store_offsets(record)
        except Exception as error:
            logging.warning("%s/%s, offset %s is tried again: %s", record.topic(), record.partition(), record.offset(), error)
            kafka.seek(TopicPartition(record.topic(), record.partition(), record.offset()))
            time.sleep(1)
    kafka.close()


# from_beginning is right where the topic still has the first event of each aggregate. Where it has
# lost old records, a new consumer says false. Else older aggregates wait for their version 1 for ever.
RECEIVE = text("select * from receive_event(:consumer, :topic, :partition, :offset, :key, :value, :headers, from_beginning => true)")
PARK = text("select park_event(:consumer, :event_id, :error, :topic, :partition, :offset, :key, :value, :headers)")


def handle(record: Message) -> None:
    parts = {
        "consumer": os.environ["CONSUMER"],
        "topic": record.topic(),
        "partition": record.partition(),
        "offset": record.offset(),
        "key": record.key(),
        "value": record.value(),
        "headers": [t.decode() if isinstance(t, bytes) else t for pair in record.headers() or [] for t in pair],
    }
    while True:
        try:
            with Session(engine) as session, session.begin():
                return process(session, parts)
        except NeverWorks as error:  # the event is kept, and only its aggregate waits
            with Session(engine) as session, session.begin():
                session.execute(PARK, parts | {"event_id": error.args[0], "error": error.args[1]})
            logging.error("event %s is parked: %s", *error.args)


def process(session: Session, parts: dict[str, Any]) -> None:
    for event in session.execute(RECEIVE, parts).all():
        if event.outcome == "apply":
            try:
                apply(session, event)
                session.flush()
            except DataError as error:  # such as a number that is out of range
                raise NeverWorks(event.event_id, str(error.orig)) from error
        elif event.outcome != "duplicate":
            logging.warning("%s: %s %s version %s", event.outcome, event.aggregate_type, event.aggregate_id, event.aggregate_version)


def apply(session: Session, event: Any) -> None:
    """The effect. Events of one account come one after the other, so nobody else makes its view."""
    try:
        amount = int(json.loads(event.payload)["amount"])
    except (ValueError, TypeError, KeyError, OverflowError) as error:
        raise NeverWorks(event.event_id, f"the payload has no amount: {error!r}") from error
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
