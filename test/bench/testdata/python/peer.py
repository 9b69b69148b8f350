"""The consumer that a team would write by hand, around the handler of an example.

The argument is psycopg, sqlalchemy, fastapi or django. The environment is that of test/contract.
"""

import asyncio
import json
import os
import sys
from collections.abc import Iterator
from typing import Any, NamedTuple

from confluent_kafka import Consumer, Message

INSERT_ID = "insert into seen_events (id) values (%s) on conflict do nothing"


class Deposit(NamedTuple):
    """What the examples' handlers read of an event."""

    aggregate_id: str
    payload: Any


kafka = Consumer(
    {
        "bootstrap.servers": os.environ["KAFKA_BROKERS"],
        "group.id": os.environ["CONSUMER"],
        "auto.offset.reset": "earliest",
        "enable.auto.offset.store": False,
    }
)
kafka.subscribe(os.environ["TOPIC"].split(","))


def read_deposit_id(message: Message) -> str | None:
    """Return the event's id, or None if it is of another type."""
    headers = dict(message.headers())
    return headers["id"].decode() if headers["event_type"] == b"Deposited" else None


def deposits() -> Iterator[tuple[str, Deposit]]:
    """Yield each event, and store its offset once the caller has applied it."""
    while True:
        if message := kafka.poll(1):
            if event_id := read_deposit_id(message):
                yield event_id, Deposit(message.key().decode(), json.loads(message.value()))
            kafka.store_offsets(message)


def with_psycopg() -> None:
    import psycopg
    from psycopg_example import update_view

    with psycopg.connect(os.environ["DATABASE_URL"], autocommit=True) as db:
        for event_id, deposit in deposits():
            with db.transaction():
                if db.execute(INSERT_ID, [event_id]).rowcount:
                    update_view(deposit, db)


def with_sqlalchemy() -> None:
    from sqlalchemy import text
    from sqlalchemy.orm import Session
    from sqlalchemy_example import engine, update_view

    insert = text(INSERT_ID % ":id")
    for event_id, deposit in deposits():
        with Session(engine) as session, session.begin():
            if session.execute(insert, {"id": event_id}).rowcount:
                update_view(deposit, session)


async def with_fastapi() -> None:
    from fastapi_example import Deposited, sessions, update_view
    from sqlalchemy import text

    insert = text(INSERT_ID % ":id")
    while True:
        first = await asyncio.to_thread(kafka.poll, 1)
        for message in [first, *kafka.consume(100, 0)] if first else []:
            if event_id := read_deposit_id(message):
                deposit = Deposit(message.key().decode(), Deposited.model_validate_json(message.value()))
                async with sessions.begin() as session:
                    if (await session.execute(insert, {"id": event_id})).rowcount:
                        await update_view(deposit, session)
            kafka.store_offsets(message)


def with_django() -> None:
    import django
    from django.db import connection, transaction

    django.setup()
    from bank.consumers import update_view

    for event_id, deposit in deposits():
        with transaction.atomic(), connection.cursor() as cursor:
            cursor.execute(INSERT_ID, [event_id])
            if cursor.rowcount:
                update_view(deposit)


match sys.argv[1]:
    case "psycopg":
        with_psycopg()
    case "sqlalchemy":
        with_sqlalchemy()
    case "fastapi":
        asyncio.run(with_fastapi())
    case "django":
        with_django()
