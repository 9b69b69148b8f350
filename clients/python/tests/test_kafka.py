"""What test/contract cannot show with an example's command line."""

import asyncio
import inspect
import os
import socket
import threading
import time
import uuid
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, contextmanager
from datetime import timedelta
from functools import partial
from itertools import pairwise
from typing import Any

import confluent_kafka
import httpx
import psycopg
import pytest
from confluent_kafka.admin import AdminClient, NewTopic
from django.core.management import CommandError, call_command
from frameworks import URL, Framework, column, create_async, wait_until
from prometheus_client import REGISTRY

import walpost
from walpost import BaseConsumer, ConsumerStoppedError
from walpost._kafka import Client, read_metadata

KAFKA = {"bootstrap.servers": os.environ["KAFKA_BROKERS"]}


def create_topic(partitions: int = 1) -> str:
    topic = f"python-{uuid.uuid4()}"
    admin = AdminClient(KAFKA)
    admin.create_topics([NewTopic(topic, partitions)])[topic].result()
    return topic


def send(topic: str, key: str, event_id: object = None, *, count: int = 1, partition: int = 0, size: int = 0) -> None:
    """Send events whose keys are the key, followed by their number if there are several."""
    producer = confluent_kafka.Producer(KAFKA)
    for number in range(count):
        headers = {"id": str(event_id or walpost.uuid7()), "event_type": "Placed"}
        producer.produce(topic, b"{}" + b" " * size, f"{key}{number if count > 1 else ''}", partition, headers=headers)
    assert producer.flush(60) == 0


def read_metric(name: str, group: str, **labels: str) -> float:
    return REGISTRY.get_sample_value(f"walpost_consumer_{name}", {"consumer": group, **labels}) or 0


def create_consumer(topic: str, **kafka: Any) -> BaseConsumer[...]:
    consumer = walpost.psycopg.Consumer(URL, group=topic, topics=[topic], kafka=KAFKA | kafka)
    consumer.on("Placed")(lambda event, db: db.execute("insert into effect values (%s)", [event.aggregate_id]))
    return consumer


@contextmanager
def running(*consumers: BaseConsumer[...], listen: str | None = None) -> Iterator[Future[None]]:
    stop = threading.Event()
    with ThreadPoolExecutor() as threads:
        try:
            yield threads.submit(walpost.run, *consumers, stop=stop, listen=listen)
        finally:
            stop.set()


def test_ignored_records_share_a_transaction_but_not_with_a_handler(db: psycopg.Connection) -> None:
    topic = create_topic()

    def produce(count: int, **headers: str) -> None:
        producer = confluent_kafka.Producer(KAFKA | {"linger.ms": 1000})
        for number in range(count):
            producer.produce(topic, b"{}", str(number), headers={"id": str(walpost.uuid7()), **headers})
        assert producer.flush(60) == 0

    produce(20, event_type="Viewed")
    with running(create_consumer(topic)):
        wait_until(lambda: column(db, "select count(*) from processed_events") == [20])
        assert column(db, "select count(distinct xmin::text) from processed_events")[0] < 5
        produce(5, event_type="Placed", note="Viewed")  # these only seem to be ignored
        wait_until(lambda: column(db, "select count(*) from effect") == [5])
    assert column(db, "select count(distinct xmin::text) from effect") == [5]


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


def test_a_failed_batch_runs_one_by_one(db: psycopg.Connection) -> None:
    topic = create_topic()
    send(topic, "", count=300)
    send(topic, "large", size=900_000)
    db.execute("alter table effect add check (id <> '150')")
    billing = walpost.psycopg.Consumer(URL, group=topic, topics=[topic], kafka=KAFKA, batch=50)
    billing.on("Placed")(lambda event, db: db.execute("insert into effect values (%s)", [event.aggregate_id]))
    with running(billing) as result:
        wait_until(lambda: result.done() or column(db, "select id from effect where id = 'large'"))
    result.result()
    assert [event.aggregate_id for event in billing.parked_events()] == ["150"]
    sizes = column(db, "select count(*) from effect group by xmin::text")
    assert sum(sizes) == 300 and 1 < max(sizes) <= 50
    counts = [read_metric("messages_total", topic, outcome=outcome) for outcome in ("applied", "parked")]
    assert [*counts, read_metric("process_seconds_count", topic)] == [300, 1, 301]


def test_slow_retries_leave_half_of_the_time_to_new_records(db: psycopg.Connection) -> None:
    topic = create_topic()
    send(topic, "order", count=3)
    db.execute("alter table effect add check (false)")
    with running(create_consumer(topic)):
        wait_until(lambda: column(db, "select count(*) from parked_events") == [3])
    duration = 0.3
    starts: list[float] = []
    billing = walpost.psycopg.Consumer(URL, group=topic, topics=[topic], kafka=KAFKA)

    @billing.on("Placed")
    def time_out(*_: object) -> None:
        starts.append(time.monotonic())
        time.sleep(duration)
        raise TimeoutError

    with running(billing):
        wait_until(lambda: len(starts) >= 3)
    assert min(later - earlier for earlier, later in pairwise(starts)) >= 2 * duration


@pytest.mark.parametrize("kind", ["threads", "tasks"])
def test_handlers_of_different_partitions_overlap(db: psycopg.Connection, kind: str) -> None:
    topic = create_topic(3)
    kafka = KAFKA | {"group.instance.id": "static", "heartbeat.interval.ms": 200}
    options: Any = {"group": topic, "topics": [topic], "kafka": kafka, "concurrency": 3}
    if kind == "threads":
        billing = walpost.psycopg.Consumer(URL, **options)
        threads = threading.Barrier(3, timeout=60)
        billing.on("Placed")(lambda *_: threads.wait())
    else:
        billing = walpost.sqlalchemy.Consumer(create_async("asyncpg"), **options)
        tasks = asyncio.Barrier(3)

        @billing.on("Placed")
        async def meet(*_: object) -> None:
            await asyncio.wait_for(tasks.wait(), 60)

    def is_balanced() -> bool:
        return billing.healthy and all(len(reader._get_open()) == 1 for reader in billing._monitor._readers)

    with running(billing) as result:
        wait_until(lambda: result.done() or is_balanced())
        for partition in range(3):
            send(topic, str(partition), partition=partition)
        wait_until(lambda: result.done() or column(db, "select count(*) from processed_events") == [3])
    result.result()
    assert read_metric("attempts_total", topic, **{"class": "failed"}) == 0


@pytest.mark.parametrize("driver", ["asyncpg", "psycopg", None])
def test_a_cancelled_task_lets_its_handler_finish(db: psycopg.Connection, driver: str | None) -> None:
    topic = create_topic()
    send(topic, "", count=2)
    entered, released = threading.Event(), threading.Event()
    options: Any = {"group": topic, "topics": [topic], "kafka": KAFKA, "sweep_keep": timedelta(days=1)}

    def wait(*_: object) -> None:
        entered.set()
        assert released.wait(60)

    async def await_release(*_: object) -> None:
        await asyncio.to_thread(wait)

    if driver:
        billing = walpost.sqlalchemy.Consumer(create_async(driver), **options)
    else:
        billing = walpost.psycopg.Consumer(URL, **options)
    billing.on("Placed")(await_release if driver else wait)

    async def serve() -> None:
        task = asyncio.create_task(billing.serve())
        assert await asyncio.to_thread(entered.wait, 60)
        await asyncio.to_thread(wait_until, lambda: column(db, "select consumer from consumer_floors"))
        assert billing.healthy
        for _ in range(2):
            task.cancel()
            assert not (await asyncio.wait([task], timeout=0.1))[0]
        released.set()
        await asyncio.wait([task])
        assert task.cancelled() and not billing.healthy
        assert asyncio.all_tasks() == {asyncio.current_task()}

    asyncio.run(serve())
    assert column(db, "select next_offset from consumer_starts, processed_events") == [1]


def test_a_task_never_calls_kafka_in_the_event_loop(db: psycopg.Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    topic = create_topic()
    send(topic, "1")
    send(topic, "2", "not a UUID")
    threads = set()

    def note_thread(method: Any) -> Any:
        return lambda *arguments, **options: threads.add(threading.current_thread()) or method(*arguments, **options)

    for name, method in inspect.getmembers(Client, inspect.isfunction):
        monkeypatch.setattr(Client, name, note_thread(method))
    billing = walpost.sqlalchemy.Consumer(create_async("asyncpg"), group=topic, topics=[topic], kafka=KAFKA)
    billing.on("Placed")(partial(asyncio.to_thread, print))
    with pytest.raises(ConsumerStoppedError, match=topic):
        asyncio.run(billing.serve())
    assert threads and threading.current_thread() not in threads
    assert column(db, "select count(*) from processed_events") == [1]
    assert read_metric("blocked_seconds", topic) > 0 and not billing.healthy


def test_a_hanging_handler_shows_in_health_and_metrics(db: psycopg.Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    topic = create_topic()
    send(topic, "1")
    billing = walpost.psycopg.Consumer(URL, group=topic, topics=[topic, f"{topic}-missing"], kafka=KAFKA)
    released = threading.Event()
    billing.on("Placed")(lambda *_: released.wait(120))
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    with running(billing, listen=address), httpx.Client(base_url=f"http://{address}", trust_env=False) as http:
        try:
            wait_until(lambda: read_metric("lag_records", topic) == 1)
            send(topic, "", count=2)
            wait_until(lambda: read_metric("lag_records", topic) == 3 and read_metric("blocked_seconds", topic) > 2)
            assert f'walpost_consumer_missing_topics{{consumer="{topic}"}} 1.0' in http.get("/metrics").text
            assert [http.get(path).status_code for path in ("/healthz", "/")] == [200, 404]
            monkeypatch.setattr("walpost._monitor._UNHEALTHY_AFTER", 2)
            assert http.get("/healthz").status_code == 503
        finally:
            released.set()
        wait_until(lambda: read_metric("lag_records", topic) == 0 and http.get("/healthz").status_code == 200)


def test_a_locked_or_waiting_partition_blocks_no_other(db: psycopg.Connection) -> None:
    topic = create_topic(3)
    for partition, key in enumerate(["locked", "outage", "free"]):
        send(topic, key, partition=partition)
    billing = walpost.psycopg.Consumer(URL, group=topic, topics=[topic], kafka=KAFKA, outage_exceptions=[OSError])
    is_down = True

    @billing.on("Placed")
    def bill(event: walpost.Event, own: psycopg.Connection) -> None:
        if event.aggregate_id == "outage" and is_down:
            raise ConnectionError
        own.execute("insert into effect values (%s)", [event.aggregate_id])

    db.execute("select open_partition(%s, %s, %s, 0, -1, '', 0)", [topic] * 3)
    with psycopg.connect(URL) as rival:
        rival.execute("select from consumer_starts for update")
        with running(billing) as result:
            wait_until(lambda: result.done() or read_metric("lag_records", topic) == 2)
            assert column(db, "select id from effect") == ["free"]
            is_down = False
            wait_until(lambda: len(column(db, "select id from effect")) == 2)
            wait_until(lambda: read_metric("blocked_seconds", topic) > 3)
            rival.rollback()
            wait_until(lambda: len(column(db, "select id from effect")) == 3)
            wait_until(lambda: read_metric("blocked_seconds", topic) < 1)


def test_a_rebalance_commits_the_finished_records(db: psycopg.Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("walpost._reader._COMMIT_INTERVAL", 3600)
    topic = create_topic()
    send(topic, "1")
    kafka = {"group.protocol": "classic", "heartbeat.interval.ms": 200}
    with running(create_consumer(topic, **kafka)) as result:
        wait_until(lambda: result.done() or column(db, "select id from effect"))
        with closing(confluent_kafka.Consumer({**KAFKA, **kafka, "group.id": topic})) as rival:
            rival.subscribe([create_topic()])
            wait_until(lambda: rival.poll(0.1) or rival.assignment())
            assert rival.committed([confluent_kafka.TopicPartition(topic, 0)], 60)[0].offset == 1


def test_a_fenced_consumer_stops(db: psycopg.Connection) -> None:
    topic = create_topic()
    # The protocol "consumer" would refuse the rival instead.
    static = {"group.protocol": "classic", "group.instance.id": "static", "heartbeat.interval.ms": 200}
    send(topic, "1")
    with running(create_consumer(topic, **static)) as result:
        wait_until(lambda: result.done() or column(db, "select id from effect"))
        with closing(confluent_kafka.Consumer({**KAFKA, **static, "group.id": topic})) as rival:
            rival.subscribe([topic])
            # librdkafka can hang if a static member closes before it has seen its assignment.
            wait_until(lambda: rival.poll(0.1) or rival.assignment())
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

    walpost.django._consumer.consumers.clear()
    refuse("consumers.py")
    walpost.django.Consumer(group="billing", topics=["missing"]).on("Placed")(print)
    walpost.django.Consumer(group="idle", topics=["missing"])
    refuse("biling", "biling")
    refuse("no handler")
    refuse("migrate", "billing")
    refuse("HOST:PORT", "billing", "--listen", "9100")
