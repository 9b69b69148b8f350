"""Calls an example's handler in one transaction for each event, without Kafka or the consumer.

The arguments are psycopg, sqlalchemy or django, ACCOUNTS, and a named pipe whose lines are numbers of events.
"""

import os
import sys
from collections.abc import Iterable, Iterator
from itertools import chain
from uuid import UUID

from walpost import Event


def deposits(counts: Iterable[str], accounts: int) -> Iterator[Event]:
    for n in chain.from_iterable(range(int(count)) for count in counts):
        value = b'{"amount": 1, "n": %d}' % n
        yield Event(id=UUID(int=n), aggregate_type="account", aggregate_id=f"acct-{n % accounts}", type="", value=value)


def with_psycopg(events: Iterator[Event]) -> None:
    import psycopg
    from psycopg_example import update_view

    with psycopg.connect(os.environ["DATABASE_URL"], autocommit=True) as db:
        for event in events:
            with db.transaction():
                update_view(event, db)


def with_sqlalchemy(events: Iterator[Event]) -> None:
    from sqlalchemy.orm import Session
    from sqlalchemy_example import engine, update_view

    for event in events:
        with Session(engine) as session, session.begin():
            update_view(event, session)


def with_django(events: Iterator[Event]) -> None:
    import django
    from django.db import transaction

    django.setup()
    from bank.consumers import update_view

    for event in events:
        with transaction.atomic():
            update_view(event)


framework, accounts, pipe = sys.argv[1:]
apply = {"psycopg": with_psycopg, "sqlalchemy": with_sqlalchemy, "django": with_django}[framework]
with open(pipe) as lines:
    apply(deposits(lines, int(accounts)))
