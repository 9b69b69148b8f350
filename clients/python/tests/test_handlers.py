"""Handlers and their transactions, without Kafka."""

import asyncio
import logging
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from contextvars import Context, copy_context
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

import psycopg
import pytest
import sqlalchemy
from asgiref.sync import async_to_sync, sync_to_async
from django.db import close_old_connections, connections, transaction
from frameworks import URL, AsyncSQLAlchemy, Framework, column, create_async, url_for
from inboxes import BILLING, FAILED, LOSE_CONNECTION, create_record, open_inbox, receive
from psycopg import sql
from sqlalchemy.orm import Session

import walpost
from walpost import Event

pytestmark = pytest.mark.usefixtures("clock")


def test_handlers_are_chosen_by_type_and_schema_version(framework: Framework) -> None:
    billing = framework.consumer(**BILLING)
    old: list[Event] = []
    new: list[Event] = []
    billing.on("Placed")(lambda event, *_: old.append(event))
    billing.on("Placed", "Paid", schema_versions=[2, 3])(lambda event, *_: new.append(event))
    tester = framework.tester()
    placed = Event.of("order", 1, "Placed", {"amount": 1}, version=1, tenant_id="acme", headers={"source": "web"})
    paid = Event.of("order", 1, "Paid", b"\xff", version=2, schema_version=3)

    outcomes = [tester.deliver(billing, event) for event in (paid, placed, placed, Event.of("order", 2, "Other", {}))]
    assert outcomes == ["gap", "apply", "duplicate", "ignored"]
    assert [replace(event, topic="", headers=event.headers[:1]) for event in old] == [placed]
    assert [event.value for event in new] == [b"\xff"]
    for unreadable in Event.of("order", 3, "Paid", {}), Event.of("order", 3, "", {}):
        with pytest.raises(LookupError):
            tester.deliver(billing, unreadable)
    tester.reset_consumer(billing)
    assert tester.deliver(billing, placed) == "apply"


def test_the_tester_stays_in_the_tests_transaction(framework: Framework, db: psycopg.Connection) -> None:
    billing = framework.consumer(**BILLING)
    billing.on("Placed")(lambda event, *handle: framework.execute("insert into effect values ('1')", *handle))
    with pytest.raises(ZeroDivisionError), framework.transaction():
        framework.emit("order", 1, "Placed", {})
        tester = framework.tester()
        [placed] = tester.emitted()
        assert tester.deliver(billing, placed) == "apply"
        with pytest.raises(Exception, match="effect_pkey"):
            tester.deliver(billing, Event.of("order", 2, "Placed", {}))
        assert tester.deliver(billing, placed) == "duplicate"
        raise ZeroDivisionError
    assert column(db, "select id from effect union all select consumer from processed_events") == []


def test_lazy_and_missing_handlers_are_refused(framework: Framework) -> None:
    async def coroutine(*_: object) -> None: ...

    def generator(*_: object) -> Iterator[None]:
        yield

    billing = framework.consumer(**BILLING)
    for handler in () if isinstance(framework, AsyncSQLAlchemy) else (coroutine, generator):
        with pytest.raises(TypeError):
            billing.on("Placed")(handler)
    with pytest.raises(TypeError):
        billing.on(print)
    with pytest.raises(ValueError, match="no handler"):
        billing.run()
    billing.on("Placed")(lambda *_: generator())
    with pytest.raises(TypeError):
        framework.tester().deliver(billing, Event.of("order", 1, "Placed", {}))
    with pytest.raises(ValueError):
        billing.on("Placed")(print)
    with pytest.raises(ValueError, match="two consumers"):
        walpost.run(billing, billing)


@pytest.mark.parametrize(
    "mistake",
    [
        {"topics": "orders"},
        {"group": ""},
        {"sweep_keep": 30},
        {"topic": "orders"},
        {"batch": 0},
        {"concurrency": "2"},
        {"schema": "a'b"},
    ],
)
def test_bad_settings_are_refused(mistake: dict[str, Any]) -> None:
    with pytest.raises((TypeError, ValueError)):
        walpost.psycopg.Consumer(URL, **BILLING | mistake)


def test_a_handler_must_match_its_session() -> None:
    billing = walpost.sqlalchemy.Consumer(create_async("psycopg"), **BILLING)
    billing.on("Placed")(print)
    with pytest.raises(TypeError, match="async def"):
        billing.run()
    billing = walpost.sqlalchemy.Consumer(lambda: Session(sqlalchemy.create_engine(url_for("psycopg"))), **BILLING)
    billing.on("Placed")(asyncio.sleep)
    with pytest.raises(TypeError, match="synchronous"):
        billing.run()


def test_a_handler_for_the_aggregate_type_wins(framework: Framework, caplog: pytest.LogCaptureFixture) -> None:
    billing = framework.consumer(**BILLING)
    seen = []
    billing.on("Created")(lambda event, *_: seen.append("any"))
    billing.on("Created", "Paid", aggregate_type="order")(lambda event, *_: seen.append("order"))
    events = [("order", "Created"), ("user", "Created"), ("user", "Paid"), ("user", "Paid")]
    outcomes = [framework.tester().deliver(billing, Event.of(kind, 1, name, {})) for kind, name in events]
    assert (seen, outcomes) == (["order", "any"], ["apply", "apply", "ignored", "ignored"])
    assert ["'Paid'" in message for message in caplog.messages] == [True]


def test_a_failure_is_tried_three_times_and_then_parked(framework: Framework, db: psycopg.Connection) -> None:
    db.execute("create table deferred (id int unique deferrable initially deferred)")
    billing = framework.consumer(**BILLING, outage_exceptions=[ConnectionError])
    calls = []

    @billing.on("Placed")
    def fail(event: Event, *handle: Any) -> None:
        calls.append(event.aggregate_id)
        framework.execute(f"insert into effect values ('{event.aggregate_id}')", *handle)
        match event.aggregate_id:
            case "bug":
                raise ValueError("a NUL \0 and a surrogate \udc80")
            case "caught":
                with suppress(Exception):
                    framework.execute("select 1 / 0", *handle)
            case "conflict" if calls.count("conflict") < 2:
                framework.execute("do 'begin raise deadlock_detected; end'", *handle)
            case "deferred":
                framework.execute("insert into deferred values (1), (1)", *handle)
            case "lost":
                with suppress(Exception):
                    framework.execute(LOSE_CONNECTION, *handle)
            case "service":
                raise RuntimeError from ConnectionRefusedError()
            case "timeout":
                framework.execute("do 'begin raise query_canceled; end'", *handle)

    failing = ["bug", "caught", "deferred", "lost", "timeout"]
    with open_inbox(billing) as inbox:
        with pytest.raises(RuntimeError):
            receive(inbox, "service")
        for key in *failing, "conflict", "good":
            receive(inbox, key)
    assert column(db, FAILED) == failing
    assert column(db, "select id from effect order by 1") == ["conflict", "good"]
    assert {key: calls.count(key) for key in calls} == dict.fromkeys(failing, 3) | {
        "service": 1,
        "conflict": 2,
        "good": 1,
    }
    for key in "caught", "deferred":
        with pytest.raises(Exception, match="caught|aborted|deferred_id_key"), framework.transaction():
            framework.tester().deliver(billing, Event.of("other", key, "Placed", {}))
            pytest.fail("the test's transaction has hidden the failure")


def test_a_slow_failure_is_tried_twice(db: psycopg.Connection, clock: list[float]) -> None:
    billing = walpost.psycopg.Consumer(URL, **BILLING)

    @billing.on("Placed")
    def fail(*_: object) -> None:
        clock[0] += 1.1
        raise ValueError

    with open_inbox(billing) as inbox:
        receive(inbox, "1")
    assert (column(db, FAILED), clock) == (["1"], [2.2])


def test_a_restored_database_parks_nothing(db: psycopg.Connection) -> None:
    billing = walpost.psycopg.Consumer(URL, **BILLING)
    calls = []

    @billing.on("Placed")
    def fail(event: Event, own: psycopg.Connection) -> None:
        calls.append(event)
        if len(calls) == 3:
            own.pgconn.exec_(b"rollback")
            db.execute("update consumer_starts set next_offset = 0")
        raise ValueError

    with open_inbox(billing) as inbox, pytest.raises(psycopg.DatabaseError) as refused:
        db.execute("update consumer_starts set next_offset = 5")
        inbox.receive(5, create_record("1", 5))
    assert (refused.value.sqlstate, column(db, FAILED)) == ("WP001", [])


def test_a_failed_event_stays_parked_without_its_handler(db: psycopg.Connection) -> None:
    faulty, earlier = (walpost.psycopg.Consumer(URL, **BILLING) for _ in range(2))
    faulty.on("Placed")(lambda *_: 1 / 0)
    with open_inbox(faulty) as inbox:
        receive(inbox, "1")
    assert earlier.retry_events() == 1
    with open_inbox(earlier) as inbox:
        assert inbox.retry(None)
    assert column(db, FAILED) == ["1"]


@pytest.mark.parametrize(
    "statement",
    ["commit", "ROLLBACK;", "rollback and chain", "/**/ rollback", "/**/ commit", "/**/ rollback and chain"],
)
def test_a_handler_cannot_end_its_transaction(framework: Framework, db: psycopg.Connection, statement: str) -> None:
    billing = framework.consumer(**BILLING)

    @billing.on("Placed")
    def end(event: Event, *handle: Any) -> None:
        framework.execute(f"insert into effect values ('{event.version}')", *handle)
        if event.version == 2:
            for text in statement, "insert into effect values ('later')":
                with suppress(Exception):
                    framework.execute(text, *handle)

    with open_inbox(billing) as inbox:
        for version in 3, 2, 1:  # the last one releases the others
            receive(inbox, "1", aggregate_version=version)
    assert column(db, "select id from effect") == ["1"]
    assert column(db, "select count(*) from processed_events") == [1]
    assert column(db, "select aggregate_version from parked_events where reason = 'failed'") == [2]


def test_a_connection_may_prepare_every_statement(db: psycopg.Connection) -> None:
    engine = sqlalchemy.create_engine(url_for("psycopg"), connect_args={"prepare_threshold": 0})
    billing = walpost.sqlalchemy.Consumer(engine, **BILLING)
    billing.on("Placed")(lambda _, session: session.execute(sqlalchemy.text("insert into effect values ('1')")))
    with open_inbox(billing) as inbox:
        receive(inbox, "1")
    engine.dispose()
    assert column(db, "select id from effect") == ["1"]


def test_each_released_event_has_its_own_transaction(framework: Framework, db: psycopg.Connection) -> None:
    billing = framework.consumer(**BILLING)

    @billing.on("Placed")
    def note(event: Event, *handle: Any) -> None:
        assert event.headers[-1] == ('a "{name}" \\', "é".encode())
        for text in "savepoint s", "rollback to savepoint s", "insert into effect values (pg_current_xact_id())":
            framework.execute(text, *handle)

    with open_inbox(billing) as inbox:
        for version in 3, 2, 1:
            receive(inbox, "1", aggregate_version=version, **{'a "{name}" \\': "é"})
    assert column(db, "select count(*) from effect") == [3]


def test_an_awaited_task_that_was_cancelled_fails_only_its_event(db: psycopg.Connection) -> None:
    billing = walpost.sqlalchemy.Consumer(create_async("asyncpg"), **BILLING)

    @billing.on("Placed")
    async def wait(*_: object) -> None:
        task = asyncio.create_task(asyncio.sleep(60))
        task.cancel()
        await task

    def consume() -> None:
        with open_inbox(billing) as inbox:
            receive(inbox, "1")

    asyncio.run(sqlalchemy.util.greenlet_spawn(consume))
    assert column(db, FAILED) == ["1"]


def test_an_outage_in_a_task_group_parks_nothing(db: psycopg.Connection) -> None:
    billing = walpost.sqlalchemy.Consumer(create_async("asyncpg"), **BILLING, outage_exceptions=[ConnectionError])

    async def charge() -> None:
        raise ConnectionError

    @billing.on("Placed")
    async def bill(*_: object) -> None:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(charge())

    def consume() -> None:
        with open_inbox(billing) as inbox, pytest.raises(ExceptionGroup):
            receive(inbox, "1")

    asyncio.run(sqlalchemy.util.greenlet_spawn(consume))
    assert column(db, FAILED) == []


@pytest.mark.parametrize("method", ["rollback", "invalidate", "connection().commit", "connection().rollback"])
def test_a_session_cannot_end_its_transaction(db: psycopg.Connection, method: str) -> None:
    billing = walpost.sqlalchemy.Consumer(sqlalchemy.create_engine(url_for("psycopg")), **BILLING)

    @billing.on("Placed")
    def end(event: Event, session: Session) -> None:
        for step in "insert", method, "insert":
            with suppress(Exception):
                if step == "insert":
                    session.execute(sqlalchemy.text("insert into effect values (random())"))
                elif event.aggregate_id == "ends":
                    eval(f"session.{step}()")

    with open_inbox(billing) as inbox:
        receive(inbox, "ends")
        receive(inbox, "good")
    assert (column(db, FAILED), column(db, "select count(*) from effect")) == (["ends"], [2])


def test_a_retry_that_loses_its_connection_backs_off(framework: Framework, db: psycopg.Connection) -> None:
    billing = framework.consumer(**BILLING)
    statements = ["select 1 / 0"] * 3 + [LOSE_CONNECTION] * 3
    billing.on("Placed")(lambda event, *handle: framework.execute(statements.pop(0), *handle))
    with open_inbox(billing) as inbox:
        receive(inbox, "1")
        db.execute("update parked_events set next_attempt_at = now()")
        assert inbox.retry(None)
        assert not inbox.retry(None)
    assert column(db, "select attempts from parked_events") == [2]


def test_odd_ids_and_times_reach_the_handler(framework: Framework) -> None:
    billing = framework.consumer(**BILLING, any_id=True, from_beginning=False)
    times = []
    billing.on("Placed")(lambda event, *_: times.append(event.occurred_at))
    with open_inbox(billing) as inbox:
        receive(inbox, "1", id=17, aggregate_version=5, occurred_at="9999-12-31T23:59:59-10:00")
        receive(inbox, "2", occurred_at="2026-01-02T00:00:00Z")
    assert times == [None, datetime(2026, 1, 2, tzinfo=UTC)]


@pytest.mark.parametrize("level", ["serializable", "repeatable read"])
def test_a_higher_isolation_level_is_lowered_only_with_consent(
    framework: Framework, db: psycopg.Connection, level: str
) -> None:
    name = sql.Identifier(db.info.dbname)
    db.execute(sql.SQL("alter database {} set default_transaction_isolation = {}").format(name, level))
    try:
        refusing = framework.consumer(**BILLING)
        with pytest.raises(walpost.ConsumerStoppedError, match="read_committed=True"):
            open_inbox(refusing)
        assert refusing.parked_events() == []
        with open_inbox(framework.consumer(**BILLING, read_committed=True)) as inbox:
            assert not inbox.retry(None)
            assert not inbox.retry(None)
    finally:
        db.execute(sql.SQL("alter database {} reset default_transaction_isolation").format(name))


def test_a_sessions_commit_only_joins(db: psycopg.Connection) -> None:
    billing = walpost.sqlalchemy.Consumer(sqlalchemy.create_engine(url_for("psycopg")), **BILLING)

    @billing.on("Placed")
    def commit(event: Event, session: Session) -> None:
        session.execute(sqlalchemy.text("insert into effect values (:id)"), {"id": str(event.version)})
        session.commit()
        assert event.version != 2

    with open_inbox(billing) as inbox:
        for version in 2, 1:
            receive(inbox, "1", aggregate_version=version)
    assert column(db, "select id from effect") == ["1"]
    assert column(db, "select aggregate_version from parked_events where reason = 'failed'") == [2]


@pytest.mark.parametrize("alias", ["default", "manual"])
def test_a_failed_on_commit_callback_parks_nothing_and_drops_no_other(
    db: psycopg.Connection, alias: str, caplog: pytest.LogCaptureFixture
) -> None:
    billing = walpost.django.Consumer(using=alias, **BILLING)
    called = []

    @billing.on("Placed")
    def queue(event: Event) -> None:
        transaction.on_commit(lambda: 1 / 0, alias)
        transaction.on_commit(lambda: called.extend(column(db, "select consumer from processed_events")), alias)

    with open_inbox(billing) as inbox:
        receive(inbox, "1")
    assert called == ["billing"]
    assert [(record.levelno, record.funcName) for record in caplog.records] == [(logging.ERROR, "transaction")]


def test_django_reconnects_to_a_handlers_other_database(db: psycopg.Connection) -> None:
    billing = walpost.django.Consumer(**BILLING)
    billing.on("Placed")(lambda event: connections["other"].cursor().execute(event.aggregate_id))
    with open_inbox(billing) as inbox:
        receive(inbox, LOSE_CONNECTION)
        receive(inbox, "select 1")
    assert column(db, "select consumer from processed_events") == ["billing"]


def test_a_django_handler_that_closes_its_connection_is_no_outage(db: psycopg.Connection) -> None:
    billing = walpost.django.Consumer(**BILLING)
    billing.on("Placed")(lambda event: close_old_connections())
    with open_inbox(billing) as inbox:
        receive(inbox, "1")
    assert column(db, FAILED) == ["1"]


def insert_effect(key: str, alias: str = "default") -> None:
    connections[alias].cursor().execute("insert into public.effect values (%s)", [key])


@pytest.mark.parametrize("already_connected", [False, True])
def test_a_django_handler_cannot_use_a_second_connection(db: psycopg.Connection, already_connected: bool) -> None:
    billing = walpost.django.Consumer(**BILLING)
    insert = sync_to_async(insert_effect)

    @billing.on("Placed")
    def bill(event: Event) -> None:
        match key := event.aggregate_id:
            case "asyncio.run":
                asyncio.run(insert(key))
            case "caught":
                with suppress(Exception):
                    asyncio.run(insert(key))
            case "async_to_sync":
                async_to_sync(insert)(key)
            case "other alias":
                asyncio.run(insert(key, "other"))

    if already_connected:  # asgiref's thread keeps its connection
        asyncio.run(sync_to_async(lambda: connections["default"].ensure_connection())())
    try:
        with open_inbox(billing) as inbox:
            for key in "asyncio.run", "caught", "async_to_sync", "other alias":
                receive(inbox, key)
        assert column(db, "select id from effect order by 1") == ["async_to_sync", "other alias"]
        assert column(db, FAILED) == ["asyncio.run", "caught"]
        with pytest.raises(RuntimeError, match="async_to_sync"):
            walpost.django.OutboxTester().deliver(billing, Event.of("invoice", "caught", "Placed", {}))
    finally:
        asyncio.run(sync_to_async(connections.close_all)())


def test_a_task_that_outlives_its_django_handler_can_use_the_database(db: psycopg.Connection) -> None:
    billing = walpost.django.Consumer(**BILLING)
    contexts: list[Context] = []
    billing.on("Placed")(lambda event: contexts.append(copy_context()))
    with open_inbox(billing) as inbox, ThreadPoolExecutor(1) as thread:
        receive(inbox, "1")
        thread.submit(contexts[0].run, insert_effect, "later").result()
        thread.submit(connections.close_all).result()
    assert column(db, "select id from effect") == ["later"]


def test_djangos_tester_delivers_to_the_consumers_database(db: psycopg.Connection) -> None:
    db.execute("create schema other")
    walpost.django.OutboxTester(using="other").create_tables()
    billing = walpost.django.Consumer(using="other", **BILLING)
    billing.on("Placed")(print)
    tester = walpost.django.OutboxTester()
    tester.deliver(billing, Event.of("order", 1, "Placed", {}))
    assert column(db, "select consumer from other.processed_events") == ["billing"]
    tester.reset_consumer(billing)
    assert column(db, "select consumer from other.processed_events") == []
