"""What test/contract cannot show with an example's command line."""

import os
import threading
import uuid
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, contextmanager
from typing import Any

import confluent_kafka
import psycopg
import pytest
from confluent_kafka.admin import AdminClient, NewTopic
from django.core.management import CommandError, call_command
from frameworks import URL, Framework, column, wait_until

import walpost
from walpost import BaseConsumer, ConsumerStoppedError
from walpost._reader import read_metadata

KAFKA = {"bootstrap.servers": os.environ["KAFKA_BROKERS"]}


def create_topic() -> str:
    topic = f"python-{uuid.uuid4()}"
    admin = AdminClient(KAFKA)
    admin.create_topics([NewTopic(topic, 1)])[topic].result()
    return topic


def send(topic: str, key: str, event_id: object = None) -> None:
    producer = confluent_kafka.Producer(KAFKA)
    producer.produce(topic, b"{}", key, headers={"id": str(event_id or walpost.uuid7()), "event_type": "Placed"})
    assert producer.flush(60) == 0


def create_consumer(topic: str, **kafka: Any) -> BaseConsumer[...]:
    consumer = walpost.psycopg.Consumer(URL, group=topic, topics=[topic], kafka=KAFKA | kafka)
    consumer.on("Placed")(lambda event, db: db.execute("insert into effect values (%s)", [event.aggregate_id]))
    return consumer


@contextmanager
def running(*consumers: BaseConsumer[...]) -> Iterator[Future[None]]:
    stop = threading.Event()
    with ThreadPoolExecutor() as threads:
        try:
            yield threads.submit(walpost.run, *consumers, stop=stop)
        finally:
            stop.set()


def test_old_tables_stop_the_consumer(framework: Framework, db: psycopg.Connection) -> None:
    db.execute(f"drop function walpost_version_{walpost._tables.CONSUMER_VERSION}")
    billing = framework.consumer(group="billing", topics=["missing"], kafka=KAFKA)
    billing.on("Placed")(print)
    with running(billing) as result, pytest.raises(ConsumerStoppedError, match=r"migrate|alembic|consumer_sql"):
        result.result(60)


def test_a_fault_stops_all_consumers(db: psycopg.Connection) -> None:
    orders = create_topic()
    payments = create_topic()
    send(orders, "order")
    send(payments, "payment")
    # The first consumer also shows that settings cannot make it skip records.
    with running(create_consumer(orders, **{"auto.offset.reset": "latest"}), create_consumer(payments)) as result:
        wait_until(lambda: result.done() or len(column(db, "select id from effect")) == 2)
        send(payments, "foreign", "not a UUID")
        with pytest.raises(ConsumerStoppedError, match=payments):
            result.result(60)
    assert column(db, "select id from effect order by 1") == ["order", "payment"]


def test_a_fenced_consumer_stops(db: psycopg.Connection) -> None:
    topic = create_topic()
    static = {"group.instance.id": "static", "heartbeat.interval.ms": 200}
    send(topic, "1")
    with running(create_consumer(topic, **static)) as result:
        wait_until(lambda: result.done() or column(db, "select id from effect"))
        with closing(confluent_kafka.Consumer({**KAFKA, **static, "group.id": topic})) as rival:
            rival.subscribe([topic])
            with pytest.raises(ConsumerStoppedError, match="fenced"):
                result.result(60)


@pytest.mark.parametrize(
    "kafka", [{"partition.assignment.strategy": "cooperative-sticky"}, {"group.protocol": "consumer"}], ids=str
)
def test_other_rebalance_protocols(db: psycopg.Connection, kafka: dict[str, str]) -> None:
    topic = create_topic()
    for key in "1", "2":
        send(topic, key)
        with running(create_consumer(topic, **kafka)) as result:
            wait_until(lambda key=key: result.done() or key in column(db, "select id from effect"))
        result.result()
    assert column(db, "select id from effect order by 1") == ["1", "2"]


@pytest.mark.parametrize(
    ("read", "meant"), [(b"walpost:a~U", "walpost:a"), (b"walpost:a\xc8\x7f", "walpost:a"), (b"walpost:b", "walpost:b")]
)
def test_random_bytes_after_a_mark_are_dropped(read: bytes, meant: str) -> None:
    class Committed:  # which bytes a real client appends depends on its heap
        metadata = property(lambda _: read.decode())

    assert read_metadata(Committed(), "a") == meant


def test_the_command_reports_why_it_cannot_run(empty: psycopg.Connection) -> None:
    def refuse(reason: str, *groups: str) -> None:
        with pytest.raises(CommandError, match=reason):
            call_command("consume", *groups)

    walpost.django._consumers.clear()
    refuse("consumers.py")
    walpost.django.Consumer(group="billing", topics=["missing"]).on("Placed")(print)
    walpost.django.Consumer(group="idle", topics=["missing"])
    refuse("biling", "biling")
    refuse("no handler")
    refuse("migrate", "billing")
