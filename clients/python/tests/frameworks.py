"""One interface to the three frameworks, so that a test runs with each."""

import os
import time
from collections.abc import Callable
from functools import partial
from typing import Any

import psycopg
import sqlalchemy
from django.db import connection, transaction
from sqlalchemy.orm import Session

import walpost.django
import walpost.psycopg
import walpost.sqlalchemy

URL = os.environ["DATABASE_URL"]


def url_for(driver: str) -> sqlalchemy.URL:
    return sqlalchemy.make_url(URL).set(drivername=f"postgresql+{driver}")


def column(db: psycopg.Connection, sql: str) -> list[Any]:
    return [row[0] for row in db.execute(sql)]


def wait_until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.05)


class Psycopg:
    def __init__(self) -> None:
        db = psycopg.connect(URL, row_factory=psycopg.rows.dict_row)
        self.transaction = db.transaction
        self.emit = partial(walpost.psycopg.emit, db)
        self.consumer = partial(walpost.psycopg.Consumer, URL)
        self.tester = partial(walpost.psycopg.OutboxTester, db)
        self.close = db.close

    def execute(self, sql: str, db: psycopg.Connection) -> None:
        db.execute(sql)


class SQLAlchemy:
    def __init__(self, driver: str) -> None:
        # Without a pool, a rollback closes the connection, which must not count as an outage.
        engine = sqlalchemy.create_engine(url_for(driver), poolclass=sqlalchemy.NullPool)
        session = Session(engine)
        self.transaction = session.begin
        self.emit = partial(walpost.sqlalchemy.emit, session)
        self.consumer = partial(walpost.sqlalchemy.Consumer, engine.execution_options(isolation_level="AUTOCOMMIT"))
        self.tester = partial(walpost.sqlalchemy.OutboxTester, session)
        self.close = session.close

    def execute(self, sql: str, session: Session) -> None:
        session.execute(sqlalchemy.text(sql))


class Django:
    def __init__(self) -> None:
        self.transaction = transaction.atomic
        self.emit = walpost.django.emit
        self.consumer = walpost.django.Consumer
        self.tester = walpost.django.OutboxTester
        self.close = connection.close

    def execute(self, sql: str) -> None:
        connection.cursor().execute(sql)


Framework = Psycopg | SQLAlchemy | Django
