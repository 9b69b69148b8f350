"""The tests need DATABASE_URL, whose database they empty, and KAFKA_BROKERS. TestPythonPackage provides both."""

import os
from collections.abc import Iterator

import django
import psycopg
import pytest
from django.conf import settings
from frameworks import URL, Django, Framework, Psycopg, SQLAlchemy
from psycopg.conninfo import conninfo_to_dict

import walpost


def pytest_configure() -> None:
    options = conninfo_to_dict(URL)
    database = {"ENGINE": "django.db.backends.postgresql", "NAME": options.pop("dbname"), "OPTIONS": options}
    settings.configure(
        DATABASES={
            "default": database,
            "other": {**database, "OPTIONS": {**options, "options": "-c search_path=other"}},
            "manual": {**database, "AUTOCOMMIT": False},
            "sqlite": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"},
        },
        INSTALLED_APPS=["walpost.django.outbox", "walpost.django.consumer"],
        WALPOST_KAFKA={"bootstrap.servers": os.environ["KAFKA_BROKERS"]},
    )
    django.setup()


@pytest.fixture
def empty() -> Iterator[psycopg.Connection]:
    """A connection in autocommit to a database without tables."""
    with psycopg.connect(URL, autocommit=True) as connection:
        connection.execute("set lock_timeout = '20s'")  # a failed test may have left a transaction open
        connection.execute("drop schema if exists public, other, walpost cascade; create schema public")
        yield connection
    django.db.connections.close_all()


@pytest.fixture
def db(empty: psycopg.Connection) -> psycopg.Connection:
    """A connection in autocommit to a database with walpost's tables and the table effect."""
    empty.execute(walpost.outbox_sql() + walpost.consumer_sql() + "create table effect (id text primary key)")
    return empty


@pytest.fixture(params=["psycopg", "sqlalchemy+psycopg", "sqlalchemy+psycopg2", "django"])
def framework(request: pytest.FixtureRequest, db: psycopg.Connection) -> Iterator[Framework]:
    name, _, driver = request.param.partition("+")
    chosen = SQLAlchemy(driver) if driver else {"psycopg": Psycopg, "django": Django}[name]()
    yield chosen
    chosen.close()
