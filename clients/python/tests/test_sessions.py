"""A handler's SQLAlchemy session, with the hooks and the state that applications attach to it."""

import asyncio
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from contextvars import ContextVar

import psycopg
import pytest
import sqlalchemy
from frameworks import column, create_async, url_for
from inboxes import BILLING, FAILED, create_record, open_inbox, receive
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Mapped, Session, mapped_column, scoped_session, sessionmaker
from test_emit import Base, Effect

import walpost.sqlalchemy
from walpost import Event
from walpost._errors import sqlstate

UNREACHABLE = "postgresql+psycopg://127.0.0.1:1/production"


class Stock(Base):
    __tablename__ = "stock"

    id: Mapped[int] = mapped_column(primary_key=True)
    count: Mapped[int]


@pytest.fixture
def sessions() -> Iterator[sessionmaker[Session]]:
    engine = sqlalchemy.create_engine(url_for("psycopg"))
    yield sessionmaker(engine)
    engine.dispose()


@pytest.mark.parametrize("is_scoped", [False, True])
def test_hooks_and_info_end_with_their_transaction(
    db: psycopg.Connection, sessions: sessionmaker[Session], is_scoped: bool
) -> None:
    scoped = scoped_session(sessions)
    billing = walpost.sqlalchemy.Consumer(scoped if is_scoped else sessions, **BILLING)
    mailed, inherited = [], []

    @billing.on("Placed")
    def bill(event: Event, session: Session) -> None:
        assert (session is scoped()) == is_scoped
        inherited.extend(session.info)
        session.info["tenant"] = event.aggregate_id
        sqlalchemy.event.listen(session, "after_commit", lambda _: mailed.append(event.aggregate_id))
        assert event.aggregate_id != "fails"

    with open_inbox(billing) as inbox:
        for key in "first", "fails", "last":
            receive(inbox, key)
    assert (mailed, inherited, column(db, FAILED)) == (["first", "last"], [], ["fails"])


@pytest.mark.parametrize("size", [1, 3])
def test_a_before_commit_hook_sees_every_handlers_objects(
    db: psycopg.Connection, sessions: sessionmaker[Session], size: int
) -> None:
    @sqlalchemy.event.listens_for(sessions, "before_commit")
    def announce(session: Session) -> None:
        for effect in list(session):
            walpost.sqlalchemy.emit(session, "effect", effect.id, "Created", {})

    billing = walpost.sqlalchemy.Consumer(sessions, **BILLING)
    billing.on("Placed")(lambda event, session: session.add(Effect(id=event.aggregate_id)))
    records = [create_record(str(offset), offset) for offset in range(size)]
    with open_inbox(billing) as inbox:
        if size == 1 or not inbox.receive_batch(0, records):
            for record in records:
                inbox.receive(0, record)
    assert column(db, "select aggregate_id::int from outbox_events order by seq") == list(range(size))


def test_a_failed_hook_affects_no_other(
    db: psycopg.Connection, sessions: sessionmaker[Session], caplog: pytest.LogCaptureFixture
) -> None:
    billing = walpost.sqlalchemy.Consumer(sessions, **BILLING)
    queued = []

    @billing.on("Placed")
    def queue(event: Event, session: Session) -> None:
        sqlalchemy.event.listen(session, "after_commit", lambda _: queued.append(2 // int(event.aggregate_id)))
        session.commit()

    records = [create_record(str(offset), offset) for offset in range(3)]
    with open_inbox(billing) as inbox:
        assert not inbox.receive_batch(0, [*records, create_record("3", 3, schema_version=2)])
        assert inbox.receive_batch(0, records)
    assert (queued, [record.levelname for record in caplog.records]) == ([2, 1], ["ERROR"])


@pytest.mark.parametrize("failure", ["handler", "commit"])
def test_a_failed_events_hooks_see_one_rollback(
    db: psycopg.Connection, sessions: sessionmaker[Session], failure: str
) -> None:
    db.execute("create table deferred (id int unique deferrable initially deferred)")
    calls = []
    for name in "after_commit", "after_rollback":
        sqlalchemy.event.listen(sessions, name, lambda _, name=name: calls.append(name))
    billing = walpost.sqlalchemy.Consumer(sessions, **BILLING)

    @billing.on("Placed")
    def fail(event: Event, session: Session) -> None:
        calls.append("handler")
        session.execute(sqlalchemy.text("insert into deferred values (1), (1)"))
        session.commit()
        assert failure != "handler"

    with open_inbox(billing) as inbox:
        receive(inbox, "1")
    assert calls[:4] == ["handler", "after_rollback"] * 2


@pytest.mark.parametrize("then", ["nothing", "change", "statement", "task", "hook"])
def test_after_a_commit_hooks_run_again_only_for_new_work(
    db: psycopg.Connection, sessions: sessionmaker[Session], then: str
) -> None:
    db.execute("create table stock (id int primary key, count int)")
    calls = []
    sqlalchemy.event.listen(sessions, "after_commit", lambda _: calls.append("committed"))
    billing = walpost.sqlalchemy.Consumer(sessions, **BILLING)

    @billing.on("Placed")
    def add(event: Event, session: Session) -> None:
        session.add(stock := Stock(id=1, count=5))
        session.info["tasks"] = []
        session.commit()
        session.refresh(stock)
        if then == "change":
            stock.count = 4
        elif then == "statement":
            session.execute(sqlalchemy.text("update stock set count = 4"))
        elif then == "task":
            session.info["tasks"].append("mail")
        elif then == "hook":
            sqlalchemy.event.listen(session, "after_commit", lambda _: None)

    with open_inbox(billing) as inbox:
        receive(inbox, "1")
    assert (len(calls), column(db, FAILED)) == (1 if then == "nothing" else 2, [])


@pytest.mark.parametrize("is_flushed", [False, True])
def test_what_a_closed_session_has_left_is_committed(
    db: psycopg.Connection, sessions: sessionmaker[Session], is_flushed: bool
) -> None:
    billing = walpost.sqlalchemy.Consumer(sessions, **BILLING)

    @billing.on("Placed")
    def add(event: Event, session: Session) -> None:
        with session:
            session.add(Effect(id="1"))
            if is_flushed:
                session.flush()

    with open_inbox(billing) as inbox:
        receive(inbox, "1")
    assert column(db, "select id from effect") == ["1"]


@pytest.mark.parametrize(
    "options", [{"isolation_level": "SERIALIZABLE"}, {"execution_options": {"isolation_level": "REPEATABLE READ"}}]
)
def test_deliver_refuses_the_isolation_level_that_production_refuses(
    db: psycopg.Connection, sessions: sessionmaker[Session], options: dict[str, object]
) -> None:
    engine = sqlalchemy.create_engine(UNREACHABLE, **options)
    refusing, accepting = (walpost.sqlalchemy.Consumer(engine, **BILLING, read_committed=may) for may in (False, True))
    for consumer in refusing, accepting:
        consumer.on("Placed")(lambda *_: None)
    with sessions() as session:
        tester = walpost.sqlalchemy.OutboxTester(session)
        with pytest.raises(walpost.ConsumerStoppedError, match="read_committed=True"):
            tester.deliver(refusing, Event.of("order", 1, "Placed", {}))
        assert tester.deliver(accepting, Event.of("order", 1, "Placed", {})) == "apply"


def test_a_read_only_connection_leaves_the_pool(db: psycopg.Connection, sessions: sessionmaker[Session]) -> None:
    billing = walpost.sqlalchemy.Consumer(sessions, **BILLING)
    billing.on("Placed")(lambda *_: None)
    with open_inbox(billing) as inbox:
        with sessions.begin() as session:
            session.execute(sqlalchemy.text("set default_transaction_read_only = on"))
        with pytest.raises(sqlalchemy.exc.DBAPIError) as refused:
            receive(inbox, "1")
        receive(inbox, "1")
    assert (sqlstate(refused.value), column(db, "select count(*) from processed_events")) == ("25006", [1])


def test_a_session_without_one_writer_is_refused() -> None:
    billing = walpost.sqlalchemy.Consumer(
        sessionmaker(binds={Effect: sqlalchemy.create_engine(UNREACHABLE)}), **BILLING
    )
    billing.on("Placed")(print)
    with pytest.raises(ValueError, match="one engine"):
        billing.run()


def test_an_engine_for_each_session_still_writes_in_the_consumers_transaction(db: psycopg.Connection) -> None:
    def create_session() -> Session:
        return Session(sqlalchemy.create_engine(url_for("psycopg"), poolclass=sqlalchemy.NullPool))

    billing = walpost.sqlalchemy.Consumer(create_session, **BILLING)
    billing.on("Placed")(lambda event, session: session.add(Effect(id="1")))
    with open_inbox(billing) as inbox:
        receive(inbox, "1")
    assert column(db, "select xmin::text from effect") == column(db, "select xmin::text from processed_events")


@pytest.mark.parametrize("follows_hint", [False, True])
def test_a_factory_cannot_choose_the_tenant(db: psycopg.Connection, follows_hint: bool) -> None:
    db.execute("create schema other create table effect (like public.effect)")
    engine = sqlalchemy.create_engine(url_for("psycopg"), poolclass=sqlalchemy.NullPool)
    tenant = ContextVar("tenant", default="public")
    scoped = scoped_session(lambda: Session(engine.execution_options(schema_translate_map={None: tenant.get()})))
    billing = walpost.sqlalchemy.Consumer(scoped, **BILLING)

    @billing.on("Placed")
    def add(event: Event, session: Session) -> None:
        tenant.set(event.aggregate_id)
        if follows_hint:
            session.connection(execution_options={"schema_translate_map": {None: tenant.get()}})
        scoped.add(Effect(id=event.aggregate_id))

    with open_inbox(billing) as inbox:
        receive(inbox, "other")
        receive(inbox, "public")
    assert column(db, "select id from public.effect") == ["public"]
    assert column(db, "select id from other.effect") == (["other"] if follows_hint else [])
    assert column(db, FAILED) == ([] if follows_hint else ["other"])


def test_two_running_handlers_cannot_share_a_scope(db: psycopg.Connection, sessions: sessionmaker[Session]) -> None:
    scoped = scoped_session(sessions, scopefunc=lambda: None)
    first, second = (walpost.sqlalchemy.Consumer(scoped, **BILLING | {"group": group}) for group in "ab")
    running, finished = threading.Event(), threading.Event()

    @first.on("Placed")
    @second.on("Placed")
    def add(event: Event, session: Session) -> None:
        running.set()
        assert finished.wait(60)
        scoped.add(Effect(id=event.aggregate_id))

    with open_inbox(first) as slow, open_inbox(second) as other, ThreadPoolExecutor(1) as thread:
        applied = thread.submit(receive, slow, "first")
        assert running.wait(60)
        receive(other, "second")
        finished.set()
        applied.result()
    assert (column(db, "select id from effect"), column(db, FAILED)) == (["first"], ["second"])


@pytest.mark.parametrize("setup", ["scoped", "unreachable", "unbound"])
@pytest.mark.parametrize("in_transaction", [False, True])
def test_deliver_uses_the_consumers_sessions_on_the_tests_connection(
    db: psycopg.Connection, sessions: sessionmaker[Session], setup: str, in_transaction: bool
) -> None:
    db.execute("create table stock (id int primary key, count int); create schema other")
    scoped = scoped_session(sessions)
    engine = sqlalchemy.create_engine(UNREACHABLE) if setup == "unreachable" else None
    own = scoped if setup == "scoped" else sessionmaker(engine)
    billing = walpost.sqlalchemy.Consumer(own, **BILLING)
    counts = []

    @billing.on("Placed")
    def take(event: Event, session: Session) -> None:
        with session.begin():
            stock = session.get(Stock, 1)
            stock.count -= 1
            session.execute(sqlalchemy.delete(Stock).where(Stock.id == 2))
            session.flush()
            session.execute(sqlalchemy.text("set local search_path = other, public"))
            sqlalchemy.event.listen(session, "after_commit", lambda _: counts.append(stock.count))

    with closing(scoped()) as session:
        session.add_all(stocks := [Stock(id=1, count=5), Stock(id=2, count=5)])
        if not in_transaction:
            session.commit()
        for _ in range(2):
            assert walpost.sqlalchemy.OutboxTester(scoped).deliver(billing, Event.of("a", 1, "Placed", {})) == "apply"
        assert (counts, vars(stocks[0])["count"], list(session)) == ([4, 3], 3, stocks[:1])
        assert (scoped(), session.in_transaction()) == (session, in_transaction)
        assert "other" not in session.scalar(sqlalchemy.text("show search_path"))
    assert column(db, "select count from stock") == ([] if in_transaction else [3])


def test_deliver_refreshes_an_asynchronous_tests_objects(db: psycopg.Connection) -> None:
    db.execute("create table stock (id int primary key, count int)")
    billing = walpost.sqlalchemy.Consumer(create_async_engine(UNREACHABLE), **BILLING)

    @billing.on("Placed")
    async def take(event: Event, session: AsyncSession) -> None:
        await session.execute(sqlalchemy.text("update stock set count = count - 1"))
        await session.commit()

    async def test() -> None:
        async with AsyncSession(create_async("asyncpg")) as session:
            session.add(stock := Stock(id=1, count=5))
            await walpost.sqlalchemy.AsyncOutboxTester(session).deliver(billing, Event.of("order", 1, "Placed", {}))
            assert stock.count == 4

    asyncio.run(test())
    assert column(db, "select count from stock") == []
