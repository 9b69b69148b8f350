"""Batches and round trips, without Kafka."""

import asyncio
import socket
import threading
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import frameworks
import psycopg
import pytest
import sqlalchemy
from django.db import connections, transaction
from frameworks import URL, Framework, column, url_for
from inboxes import BILLING, create_record, open_inbox
from sqlalchemy.ext.asyncio import create_async_engine
from sqlalchemy.orm import Session
from test_emit import Effect

import walpost
from walpost import Event

pytestmark = pytest.mark.usefixtures("clock")

RECORDS = [create_record(str(offset), offset) for offset in range(3)]
STATE = """select (select count(*) from effect), (select count(*) from processed_events), next_offset
             from consumer_starts"""


def test_a_batch_is_one_transaction(framework: Framework, db: psycopg.Connection) -> None:
    billing = framework.consumer(**BILLING)
    seen = []

    @billing.on("Placed")
    def note(event: Event, *handle: Any) -> None:
        seen.append((event.aggregate_id, event.value, event.headers))
        framework.execute(f"insert into effect values ('{event.aggregate_id}')", *handle)

    odd = create_record("odd", 3, None)._replace(timestamp=1)
    odd = odd._replace(headers=[*odd.headers, ("null", None), ("", b""), ("binary", b"\0\xff")])
    tombstone = create_record("1", 5, None)._replace(headers=[])
    with open_inbox(billing) as inbox:
        assert inbox.receive_batch(0, [*RECORDS, odd, RECORDS[0]._replace(offset=4), tombstone])
    assert seen == [(record.key.decode(), record.value, record.headers) for record in (*RECORDS, odd)]
    assert db.execute(STATE).fetchall() == [(4, 4, 6)]
    assert column(db, "select count(distinct xmin::text) from effect") == [1]


@pytest.mark.parametrize("statement", ["select 1 / 0", "commit", "/* hidden */ commit", "/* hidden */ rollback"])
@pytest.mark.parametrize("failing", ["0", "2"])
def test_a_batch_fails_whole(framework: Framework, db: psycopg.Connection, statement: str, failing: str) -> None:
    billing = framework.consumer(**BILLING)

    @billing.on("Placed")
    def fail(event: Event, *handle: Any) -> None:
        framework.execute(f"insert into effect values ('{event.aggregate_id}')", *handle)
        if event.aggregate_id == failing:
            with suppress(Exception):
                framework.execute(statement, *handle)

    with open_inbox(billing) as inbox:
        assert not inbox.receive_batch(0, RECORDS)
        assert db.execute(STATE).fetchall() == [(0, 0, 0)]
        inbox.receive(0, RECORDS[1])
    assert db.execute(STATE).fetchall() == [(1, 1, 2)]


@pytest.mark.parametrize("cause", ["stop", "slow handler"])
def test_a_batch_is_given_up(db: psycopg.Connection, clock: list[float], cause: str) -> None:
    billing = walpost.psycopg.Consumer(URL, **BILLING)
    stop = threading.Event()
    billing.on("Placed")(lambda *_: stop.set() if cause == "stop" else clock.insert(0, 60))
    with open_inbox(billing, stop) as inbox:
        assert not inbox.receive_batch(0, RECORDS)
    assert db.execute(STATE).fetchall() == [(0, 0, 0)]


def test_a_batchs_handlers_share_no_object(db: psycopg.Connection) -> None:
    billing = walpost.sqlalchemy.Consumer(sqlalchemy.create_engine(url_for("psycopg")), **BILLING)
    kept = []

    @billing.on("Placed")
    def add(event: Event, session: Session) -> None:
        assert not list(session)
        kept.append(Effect(id=event.aggregate_id))
        session.add(kept[-1])

    with open_inbox(billing) as inbox:
        assert inbox.receive_batch(0, RECORDS)
    assert db.execute(STATE).fetchall() == [(3, 3, 3)]


def test_a_batchs_callbacks_run_only_after_its_commit(db: psycopg.Connection) -> None:
    billing = walpost.django.Consumer(**BILLING)
    queued = []

    @billing.on("Placed")
    def queue(event: Event) -> None:
        transaction.on_commit(lambda: queued.append(2 // int(event.aggregate_id)))

    with open_inbox(billing) as inbox:
        assert not inbox.receive_batch(0, [*RECORDS, create_record("3", 3, schema_version=2)])
        assert inbox.receive_batch(0, RECORDS)
    assert queued == [2, 1]


@pytest.fixture
def round_trips(monkeypatch: pytest.MonkeyPatch) -> Iterator[list[bytes]]:
    """The ReadyForQuery messages that the frameworks get through a proxy."""
    url = sqlalchemy.make_url(URL)
    seen: list[bytes] = []

    def forward(source: socket.socket, target: socket.socket) -> None:
        with suppress(OSError), target:
            while data := source.recv(65536):
                seen.extend([data] * data.count(b"Z\0\0\0\5"))
                target.sendall(data)
            target.shutdown(socket.SHUT_RDWR)

    def accept() -> None:
        with suppress(OSError):
            while client := listener.accept()[0]:
                server = socket.create_connection((url.host, url.port))
                for ends in (client, server), (server, client):
                    threading.Thread(target=forward, args=ends, daemon=True).start()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
        monkeypatch.setattr(frameworks, "URL", url.set(host="127.0.0.1", port=port).render_as_string(False))
        monkeypatch.setitem(connections["default"].settings_dict["OPTIONS"], "port", port)
        threading.Thread(target=accept, daemon=True).start()
        yield seen
        listener.shutdown(socket.SHUT_RDWR)


@pytest.mark.parametrize("driver", ["plain", "psycopg", "psycopg2", "async+psycopg", "async+asyncpg", "django"])
def test_an_event_costs_no_further_round_trip(db: psycopg.Connection, round_trips: list[bytes], driver: str) -> None:
    """An event needs BEGIN, receive_one and COMMIT. Other drivers than psycopg 3 close the cursor separately."""
    engine: Any = None
    if driver == "plain":
        billing = walpost.psycopg.Consumer(frameworks.URL, **BILLING)
    elif driver == "django":
        billing = walpost.django.Consumer(**BILLING)
    elif driver.startswith("async"):
        engine = create_async_engine(url_for(driver.partition("+")[2]).set(query={}))
        billing = walpost.sqlalchemy.Consumer(engine, **BILLING)
    else:
        billing = walpost.sqlalchemy.Consumer(sqlalchemy.create_engine(url_for(driver)), **BILLING)

    async def do_nothing(*_: object) -> None: ...

    def consume() -> int:
        with open_inbox(billing) as inbox:
            for _ in range(10):  # the drivers prepare their statements
                round_trips.clear()
                inbox.receive(0, create_record("1"))
            count = len(round_trips)
        if engine:
            engine.sync_engine.dispose()
        return count

    billing.on("Placed")(do_nothing if engine else lambda *_: None)
    count = asyncio.run(sqlalchemy.util.greenlet_spawn(consume)) if engine else consume()
    assert count == (4 if driver.endswith(("asyncpg", "psycopg2")) else 3)
