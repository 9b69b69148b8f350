"""Instances of one consumer that have different handlers."""

import asyncio
import threading
from datetime import timedelta
from typing import Any

import psycopg
import pytest
from django.core.management import call_command
from frameworks import URL, Framework, column, create_async, wait_until
from inboxes import BILLING, FAILED, create_record, open_inbox, receive
from test_kafka import KAFKA, create_topic, read_metric, running, send

import walpost
from walpost import BaseConsumer, ConsumerStoppedError, Event
from walpost._functions import Functions

STATE = "select walpost_type_state(%s, %s, %s)"


def store_types(consumer: BaseConsumer[...], keep: timedelta = timedelta(minutes=5)) -> None:
    with open_inbox(consumer) as inbox, inbox.sql.database.transaction():
        inbox.sql.store_handlers(consumer._handlers.to_json(), keep)


def count_outcomes() -> list[float]:
    return [read_metric("messages_total", "billing", outcome=each) for each in ("applied", "ignored", "parked")]


def test_an_event_waits_for_the_instance_with_its_handler(framework: Framework, db: psycopg.Connection) -> None:
    old, new = framework.consumer(**BILLING), framework.consumer(**BILLING)
    seen = []
    for instance in old, new:
        instance.on("Placed")(lambda event, *_: seen.append(event.type))
    new.on("Paid", aggregate_type="order")(lambda event, *_: seen.append(event.type))
    store_types(new)
    before = count_outcomes()
    with open_inbox(old) as inbox:
        batch = [create_record("0"), create_record("1", 1, event_type="Paid", aggregate_type="order")]
        assert not inbox.receive_batch(0, batch)
        assert inbox.receive_batch(0, [create_record("2", event_type="Paid", aggregate_type="user")])
        for event_type in "Paid", "Placed":
            receive(inbox, "1", event_type=event_type, aggregate_type="order")
        assert not inbox.retry(None) and not seen
        inbox._metrics.set_unapplied(db.execute("select reason, events, 0 from consumer_health").fetchall())
    assert read_metric("parked", "billing", reason="unhandled") == 1
    with open_inbox(new) as inbox:
        assert inbox.retry(inbox.retry(None).due)
    assert seen == ["Paid", "Placed"]
    assert [after - earlier for after, earlier in zip(count_outcomes(), before, strict=True)] == [2, 1, 1]


def test_a_rollback_ignores_the_waiting_events(db: psycopg.Connection, caplog: pytest.LogCaptureFixture) -> None:
    old, new = (walpost.psycopg.Consumer(URL, **BILLING) for _ in range(2))
    new.on("Paid")(lambda *_: 1 / 0)
    store_types(new)
    ids = [walpost.uuid7() for _ in range(2)]
    with open_inbox(new) as inbox:
        receive(inbox, "failed", event_type="Paid")
    with open_inbox(old) as inbox:
        for key, event_id in enumerate(ids):
            receive(inbox, str(key), event_type="Paid", id=event_id)
        store_types(new, timedelta(0))
        new.retry_events()
        caplog.clear()
        while inbox.retry(None):
            pass
        receive(inbox, "late", event_type="Paid")
    assert column(db, FAILED) == ["failed"]
    assert column(db, "select event_id from parked_events where resolution = 'ignored' order by seq") == ids
    assert all(str(event_id) in caplog.text for event_id in ids)


@pytest.mark.parametrize("kind", ["thread", "task"])
def test_types_are_stored_while_a_handler_hangs(
    db: psycopg.Connection, monkeypatch: pytest.MonkeyPatch, kind: str
) -> None:
    for name in "_stored_types._INTERVAL", "_stored_types.GRACE", "_consumer.GRACE":
        monkeypatch.setattr(f"walpost.{name}", 0.1)
    topic = create_topic()
    send(topic, "1")
    options: Any = {"group": topic, "topics": [topic], "kafka": KAFKA}
    entered, released = threading.Event(), threading.Event()

    def hang(*_: object) -> None:
        entered.set()
        released.wait(120)

    async def await_release(*_: object) -> None:
        await asyncio.to_thread(hang)

    if kind == "thread":
        billing = walpost.psycopg.Consumer(URL, **options)
    else:
        billing = walpost.sqlalchemy.Consumer(create_async("asyncpg"), **options)
    billing.on("Placed")(hang if kind == "thread" else await_release)
    with running(billing):
        try:
            assert entered.wait(60)
            db.execute("update consumer_groups set handlers = '{}'")
            wait_until(lambda: db.execute(STATE, [topic, "Placed", "order"]).fetchone() == ("handled",))
        finally:
            released.set()


def test_types_are_stored_without_kafka(db: psycopg.Connection) -> None:
    billing = walpost.psycopg.Consumer(URL, **BILLING)
    billing.on("Placed")(print)
    with running(billing):
        wait_until(lambda: db.execute(STATE, ["billing", "Placed", "order"]).fetchone() == ("handled",))


def test_migrate_stores_the_types_of_its_database(empty: psycopg.Connection, caplog: pytest.LogCaptureFixture) -> None:
    walpost.django._consumer.consumers.clear()
    for group, options in ("lost", {"schema": "missing"}), ("billing", {}), ("elsewhere", {"using": "other"}):
        walpost.django.Consumer(group=group, topics=["orders"], **options).on("Placed")(print)
    call_command("migrate", verbosity=0)
    query = "select consumer, walpost_seconds_left(handlers, 'Placed', 'order') from consumer_groups"
    assert empty.execute(query).fetchall() == [("billing", 3600)]
    assert ["lost" in message for message in caplog.messages] == [True]
    # The tester stands for the only instance.
    without = walpost.django.Consumer(**BILLING)
    assert walpost.django.OutboxTester().deliver(without, Event.of("order", 1, "Placed", {})) == "ignored"


def test_a_new_schema_does_not_abandon_the_old_tables(framework: Framework, db: psycopg.Connection) -> None:
    def check(consumer: BaseConsumer[...]) -> None:
        with consumer._connect() as database, database.transaction():
            Functions(database, consumer._settings).refuse_changed_schema()

    db.execute(walpost.consumer_sql("In box"))
    moved = framework.consumer(**BILLING, schema="In box")
    check(moved)
    with open_inbox(framework.consumer(**BILLING)):
        pass
    for unaffected in {"schema": "public"}, {"schema": "In box", "group": "shipping"}:
        check(framework.consumer(**BILLING | unaffected))
    with pytest.raises(ConsumerStoppedError, match="public.consumer_starts"):
        check(moved)
    with open_inbox(moved):  # a consumer that has already run there
        check(moved)
    db.execute('delete from "In box".consumer_starts; delete from public.consumer_starts')
    check(moved)


def test_a_new_schema_is_refused_before_it_gets_a_bookmark(db: psycopg.Connection) -> None:
    db.execute(walpost.consumer_sql("In box"))
    db.execute("select open_partition('billing', 'billing', 'orders', 0, -1, '', 0)")
    moved = walpost.psycopg.Consumer(URL, **BILLING, schema="In box")
    moved.on("Placed")(print)
    with pytest.raises(ConsumerStoppedError, match="public"):
        asyncio.run(asyncio.wait_for(moved.serve(), 60))
    assert column(db, 'select count(*) from "In box".consumer_groups') == [0]


def test_migrate_on_sqlite_warns_of_nothing(caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("walpost.django.consumer.apps.consumers", [walpost.django.Consumer(using="sqlite", **BILLING)])
    call_command("migrate", database="sqlite", verbosity=0)
    assert caplog.messages == []
