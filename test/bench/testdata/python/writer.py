"""Times emit and a plain insert. See packages_emit.go for the arguments after the framework, and for the output."""

import asyncio
import json
import os
import sys
import time
import uuid
from collections.abc import Callable

INSERT = """insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
            values (%s, 'account', %s, 'Deposited', cast(%s as jsonb), now())"""
NAMED_INSERT = INSERT % (":id", ":account", ":payload")
EVENT = ("account", "acct-0", "Deposited", {"amount": 1})

# A Transaction writes so many events, with emit if its flag is true.
Transaction = Callable[[bool, int], object]


def new_row() -> dict[str, str]:
    return {"id": str(uuid.uuid4()), "account": EVENT[1], "payload": json.dumps(EVENT[3])}


def with_psycopg() -> Transaction:
    import psycopg

    from walpost.psycopg import emit

    db = psycopg.connect(os.environ["DATABASE_URL"], autocommit=True)

    def write(emitting: bool, events: int) -> None:
        with db.transaction():
            for _ in range(events):
                emit(db, *EVENT) if emitting else db.execute(INSERT, list(new_row().values()))

    return write


def with_sqlalchemy() -> Transaction:
    from sqlalchemy import text
    from sqlalchemy.orm import Session
    from sqlalchemy_example import engine

    from walpost.sqlalchemy import emit

    insert = text(NAMED_INSERT)

    def write(emitting: bool, events: int) -> None:
        with Session(engine) as session, session.begin():
            for _ in range(events):
                emit(session, *EVENT) if emitting else session.execute(insert, new_row())

    return write


def with_fastapi() -> Transaction:
    from fastapi_example import sessions
    from sqlalchemy import text

    from walpost.sqlalchemy import aemit

    insert = text(NAMED_INSERT)
    loop = asyncio.new_event_loop()

    async def write(emitting: bool, events: int) -> None:
        async with sessions.begin() as session:
            for _ in range(events):
                await (aemit(session, *EVENT) if emitting else session.execute(insert, new_row()))

    return lambda emitting, events: loop.run_until_complete(write(emitting, events))


def with_django() -> Transaction:
    import django
    from django.db import connection, transaction

    django.setup()
    from walpost.django import emit

    def insert() -> None:
        with connection.cursor() as cursor:
            cursor.execute(INSERT, list(new_row().values()))

    def write(emitting: bool, events: int) -> None:
        with transaction.atomic():
            for _ in range(events):
                emit(*EVENT) if emitting else insert()

    return write


framework, *turns = sys.argv[1:]
frameworks = {"psycopg": with_psycopg, "sqlalchemy": with_sqlalchemy, "fastapi": with_fastapi, "django": with_django}
transaction = frameworks[framework]()
for turn in turns:
    way, transactions, events = turn.split(",")
    began = time.perf_counter()
    for _ in range(int(transactions)):
        transaction(way == "emit", int(events))
    print("seconds", time.perf_counter() - began)
