"""The tests need DATABASE_URL, whose database they empty, and KAFKA_BROKERS. TestPythonPackage provides both."""

import os
from collections.abc import Iterator
from functools import partial
from types import SimpleNamespace
from typing import Any

import confluent_kafka
import django
import psycopg
import pytest
from django.conf import settings
from frameworks import URL, AsyncSQLAlchemy, Django, Framework, Psycopg, SQLAlchemy
from psycopg.conninfo import conninfo_to_dict

import walpost
from walpost._outbox import known_tables

pytest.register_assert_rewrite("idioms")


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


@pytest.fixture(autouse=True)
def group_protocol(monkeypatch: pytest.MonkeyPatch) -> None:
    """With WALPOST_TEST_GROUP_PROTOCOL=consumer, that is the protocol of each Kafka consumer that names none."""

    class Consumer(confluent_kafka.Consumer):
        def __init__(self, config: dict[str, Any]) -> None:
            if "group.protocol" not in config and "partition.assignment.strategy" not in config:
                brokers_decide = ("heartbeat.interval.ms", "session.timeout.ms")
                config = {name: value for name, value in config.items() if name not in brokers_decide}
                config["group.protocol"] = "consumer"
            super().__init__(config)

    if os.environ.get("WALPOST_TEST_GROUP_PROTOCOL") == "consumer":
        monkeypatch.setattr(confluent_kafka, "Consumer", Consumer)


@pytest.fixture
def empty() -> Iterator[psycopg.Connection]:
    """A connection in autocommit to a database without tables."""
    with psycopg.connect(URL, autocommit=True) as connection:
        connection.execute("set lock_timeout = '20s'")  # a failed test may have left a transaction open
        connection.execute('drop schema if exists public, other, walpost, "In box" cascade; create schema public')
        known_tables.clear()
        yield connection
    django.db.connections.close_all()


@pytest.fixture
def db(empty: psycopg.Connection) -> psycopg.Connection:
    """A connection in autocommit to a database with walpost's tables and the table effect."""
    empty.execute(walpost.outbox_sql() + walpost.consumer_sql() + "create table effect (id text primary key)")
    return empty


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """The inbox's time, which passes only when a test adds to it."""
    now = [0.0]
    monkeypatch.setattr("walpost._inbox.time", SimpleNamespace(monotonic=lambda: now[0]))
    return now


@pytest.fixture(
    params=["psycopg", "sqlalchemy+psycopg", "sqlalchemy+psycopg2", "async+psycopg", "async+asyncpg", "django"]
)
def framework(request: pytest.FixtureRequest, db: psycopg.Connection) -> Iterator[Framework]:
    name, *driver = request.param.split("+")
    chosen = {"psycopg": Psycopg, "sqlalchemy": SQLAlchemy, "async": AsyncSQLAlchemy, "django": Django}[name](*driver)
    yield chosen
    chosen.close()


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> None:
    """Run a test with an asynchronous engine in SQLAlchemy's greenlet, so that it reads as with the others."""
    framework = pyfuncitem.funcargs.get("framework")
    if isinstance(framework, AsyncSQLAlchemy):
        pyfuncitem.obj = partial(framework.run, pyfuncitem.obj)
