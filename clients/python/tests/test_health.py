"""What a consumer reports about its trouble, and how it starts and stops in it."""

import asyncio
import logging
import os
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import confluent_kafka
import psycopg
import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient
from frameworks import URL, column, wait_until
from inboxes import BILLING, FAILED, open_inbox, receive
from prometheus_client import multiprocess
from test_kafka import KAFKA, create_consumer, create_topic, read_metric, running, send

import walpost
from walpost import BaseConsumer, ConsumerStoppedError, Event
from walpost._kafka import Client
from walpost._reader import Reader
from walpost._settings import Settings

EFFECTS = "select count(*) from effect"


def delete_records(topic: str, before: int) -> None:
    admin = AdminClient(KAFKA)
    for result in admin.delete_records([TopicPartition(topic, 0, before)]).values():
        result.result()


def list_blocked(consumer: BaseConsumer[...]) -> list[object]:
    readers = consumer._monitor._readers if consumer._monitor else []
    return [step for reader in readers for step in reader.blocked_since.copy()]


def serve_until(consumer: BaseConsumer[...], steps: Callable[[], object]) -> None:
    async def serve() -> None:
        task = asyncio.create_task(consumer.serve())
        try:
            await asyncio.to_thread(steps)
        finally:
            task.cancel()
            await asyncio.wait([task])
        assert task.cancelled()

    asyncio.run(serve())


@pytest.mark.parametrize("batch", [1, 50])
def test_records_that_expire_under_a_running_consumer_are_counted(db: psycopg.Connection, batch: int) -> None:
    topic = create_topic()
    send(topic, "", count=300, size=10_000)
    billing = walpost.psycopg.Consumer(URL, group=topic, topics=[topic], kafka=KAFKA, batch=batch)

    @billing.on("Placed")
    def bill(event: Event, own: psycopg.Connection) -> None:
        if event.aggregate_id == "0":
            delete_records(topic, 290)
        own.execute("insert into effect values (%s)", [event.aggregate_id])

    with running(billing) as result:
        wait_until(lambda: result.done() or column(db, "select id from effect where id = '299'"))
    result.result()
    [applied] = column(db, EFFECTS)
    assert 10 < applied < 300 and read_metric("lost_records_total", topic) == 300 - applied


def test_transaction_markers_are_no_loss(db: psycopg.Connection) -> None:
    topic = create_topic()
    producer = confluent_kafka.Producer({**KAFKA, "transactional.id": topic})
    producer.init_transactions(60)
    for key in "committed", "aborted", "last":
        producer.begin_transaction()
        producer.produce(topic, "{}", key, headers={"id": str(walpost.uuid7()), "event_type": "Placed"})
        producer.flush(60)
        (producer.abort_transaction if key == "aborted" else producer.commit_transaction)(60)
    billing = create_consumer(topic)
    with running(billing):
        wait_until(lambda: column(db, EFFECTS) == [2] and billing._monitor._get_offsets() == {(topic, 0): 6})
        delete_records(topic, 6)
        send(topic, "later")
        wait_until(lambda: column(db, EFFECTS) == [3])
    assert read_metric("lost_records_total", topic) == 0


def test_a_consumer_that_may_not_join_is_unhealthy(db: psycopg.Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("walpost._monitor._UNHEALTHY_AFTER", 2)
    billing = create_consumer(create_topic(), **{"group.protocol": "classic", "session.timeout.ms": 5000})
    with running(billing) as result:
        wait_until(lambda: "group" in list_blocked(billing) and not billing.healthy)
        assert not result.done()


@pytest.mark.parametrize("needs_records", [False, True])
def test_a_consumer_whose_polls_fail_is_unhealthy(
    db: psycopg.Connection, monkeypatch: pytest.MonkeyPatch, needs_records: bool
) -> None:
    monkeypatch.setattr("walpost._monitor._UNHEALTHY_AFTER", 2)
    topic = create_topic()
    send(topic, "1")
    billing = create_consumer(topic)
    fetch = Client.fetch

    def fail(client: Client, limit: int, may_wait: bool) -> object:
        if needs_records and not (result := fetch(client, limit, may_wait))[0]:
            return result
        raise SystemError

    monkeypatch.setattr(Client, "fetch", fail)
    with running(billing):
        wait_until(lambda: "poll" in list_blocked(billing) and not billing.healthy)
        monkeypatch.setattr(Client, "fetch", fetch)
        wait_until(lambda: column(db, EFFECTS) == [1] and billing.healthy)


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_member_without_a_partition_is_healthy(
    db: psycopg.Connection, monkeypatch: pytest.MonkeyPatch, protocol: str
) -> None:
    topic = create_topic()
    kafka = KAFKA | {"group.protocol": protocol}
    billing = walpost.psycopg.Consumer(URL, group=topic, topics=[topic, f"{topic}-missing"], kafka=kafka, concurrency=2)
    billing.on("Placed")(print)
    consume = Reader._consume
    # Both members begin as after a refusal, which their assignments must end.
    monkeypatch.setattr(Reader, "_consume", lambda reader: reader._note_refusal() or consume(reader))
    with running(billing):
        wait_until(lambda: read_metric("missing_topics", topic) == 1)
        wait_until(lambda: billing._monitor._get_offsets() and not list_blocked(billing))


def test_serve_waits_for_its_tables(empty: psycopg.Connection) -> None:
    topic = create_topic()
    send(topic, "1")
    billing = create_consumer(topic)

    def migrate_late() -> None:
        wait_until(lambda: read_metric("blocked_seconds", topic) > 2)
        empty.execute(walpost.consumer_sql() + "create table effect (id text)")
        wait_until(lambda: column(empty, EFFECTS) == [1] and read_metric("blocked_seconds", topic) < 1)

    serve_until(billing, migrate_late)


def test_a_failed_token_call_is_repeated(db: psycopg.Connection) -> None:
    is_down = True

    def get_token(_: object) -> tuple[str, float]:
        if is_down:
            raise ConnectionError
        return "token", time.time() + 900

    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER", "oauth_cb": get_token}
    billing = create_consumer("tokens", **login)

    def recover() -> None:
        nonlocal is_down
        wait_until(lambda: read_metric("blocked_seconds", "tokens") > 12)  # the client waits ten seconds for a token
        is_down = False
        wait_until(lambda: hasattr(billing._monitor._readers[0], "_kafka"))

    serve_until(billing, recover)


@pytest.mark.parametrize("kafka", [{"session.timeout": 1}, {"oauth_cb": "no function"}], ids=str)
def test_a_wrong_kafka_setting_stops_the_consumer(db: psycopg.Connection, kafka: dict[str, Any]) -> None:
    with running(create_consumer("orders", **kafka)) as result, pytest.raises(ConsumerStoppedError):
        result.result(60)


def test_a_stopped_consumers_blocked_time_rises_with_several_workers(db: psycopg.Connection, tmp_path: Path) -> None:
    service = f"""
import asyncio, contextlib, sys, walpost.psycopg
billing = walpost.psycopg.Consumer({URL!r}, group="billing", topics=["orders"], kafka={KAFKA | {"wrong": 1}!r})
billing.on("Placed")(print)
with contextlib.suppress(walpost.ConsumerStoppedError):
    asyncio.run(billing.serve())
sys.stdin.read()"""

    def read_blocked() -> float:
        families = multiprocess.MultiProcessCollector(None, str(tmp_path)).collect()
        samples = [sample for family in families if "blocked" in family.name for sample in family.samples]
        return max((sample.value for sample in samples), default=0)

    env = {**os.environ, "PROMETHEUS_MULTIPROC_DIR": str(tmp_path)}
    with subprocess.Popen([sys.executable, "-c", service], env=env, stdin=subprocess.PIPE):
        wait_until(lambda: read_blocked() > 3)


def test_a_stop_does_not_wait_for_a_commit_without_kafka(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("walpost._kafka._STOP_TIMEOUT", 0.1)
    stop = threading.Event()
    client = Client(Settings(**BILLING), 0, stop)
    stop.set()
    with pytest.raises(TimeoutError):
        client.commit({("orders", 0): (1, "")})
    client.close()
    assert client._busy.locked()  # by the commit, which waits for the group's coordinator


def test_a_parked_event_logs_one_line(
    db: psycopg.Connection, clock: list[float], caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.DEBUG, "walpost")
    billing = walpost.psycopg.Consumer(URL, **BILLING)

    @billing.on("Placed")
    def fail(event: Event, _: object) -> None:
        raise (KeyError if event.aggregate_id == "other" else ValueError)(f"{event.aggregate_id}\nsecond line")

    with open_inbox(billing) as inbox:
        for key in "first", "second", "other":
            receive(inbox, key)
        clock[0] += 60
        receive(inbox, "later")
    assert len(column(db, FAILED)) == 4
    assert [bool(record.exc_info) for record in caplog.records] == [True, False, True, True]
    assert not any("\n" in message for message in caplog.messages)
