import asyncio
import json
import subprocess
import sys
from contextlib import suppress
from datetime import UTC, datetime
from decimal import Decimal
from functools import partial

import psycopg
import pytest
import sqlalchemy
from asgiref.sync import async_to_sync
from django.db import IntegrityError, transaction
from frameworks import URL, Framework, column, url_for
from opentelemetry import trace
from psycopg.types.json import set_json_dumps
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, scoped_session, sessionmaker

import walpost
from walpost import NoTransactionError
from walpost._errors import sqlstate

PLACED = ("order", 1, "Placed", {"amount": 1})
AWKWARD = {"text": '100% :name %(x)s \\ "é"'}


def test_every_field_is_stored(framework: Framework) -> None:
    fields = {
        "id": walpost.uuid7(),
        "version": 3,
        "schema_version": 2,
        "occurred_at": datetime(2026, 1, 2, tzinfo=UTC),
        "tenant_id": "acme",
    }
    with framework.transaction():
        assert framework.emit("order", 7, "Paid", AWKWARD, headers={"source": "é"}, **fields) == fields["id"]
        framework.emit("order", 8, "Placed", ["listed"])
    paid, placed = framework.tester().emitted()
    assert {name: getattr(paid, name) for name in fields} == fields
    assert (paid.aggregate_type, paid.aggregate_id, paid.type, paid.payload) == ("order", "7", "Paid", AWKWARD)
    assert paid.headers == [("source", "é".encode())]
    assert (placed.id.version, placed.version, placed.payload) == (7, None, ["listed"])
    assert framework.tester().emitted("Placed") == [placed]
    framework.tester().clear_outbox()
    assert framework.tester().emitted() == []


def test_an_event_needs_a_transaction_and_shares_its_fate(framework: Framework, db: psycopg.Connection) -> None:
    with pytest.raises(NoTransactionError):
        framework.emit(*PLACED)
    with pytest.raises(ZeroDivisionError), framework.transaction():
        framework.emit(*PLACED)
        raise ZeroDivisionError
    assert column(db, "select event_id from outbox_events") == []


def test_a_binary_table_with_an_awkward_name(framework: Framework, db: psycopg.Connection) -> None:
    name = '"50% :of ""it"""'
    db.execute(f"create table {name} (like outbox_events including identity including defaults)")
    db.execute(f"alter table {name} alter payload type bytea using ''")
    table = 'public.50% :of "it"'
    with framework.transaction():
        framework.emit("order", 1, "Placed", b"\0\xff", table=table)
    for payload, mismatched in (AWKWARD, table), (b"{}", "outbox_events"):
        with pytest.raises(Exception) as refused, framework.transaction():
            framework.emit("order", 1, "Placed", payload, table=mismatched)
        assert sqlstate(refused.value) == "42804"
    [binary] = framework.tester(table=table).emitted()
    assert binary.value == b"\0\xff"


def test_the_trace_context_is_passed_on(framework: Framework, db: psycopg.Connection) -> None:
    too_long = trace.TraceState([(f"key{i}", "v" * 200) for i in range(3)])
    for state in trace.TraceState([("a", "b")]), too_long:
        context = trace.SpanContext(1, 2, False, trace.TraceFlags(1), state)
        with trace.use_span(trace.NonRecordingSpan(context)), framework.transaction():
            framework.emit(*PLACED)
    parent = f"00-{1:032x}-{2:016x}-01"
    stored = db.execute("select traceparent, tracestate from outbox_events order by seq").fetchall()
    assert stored == [(parent, "a=b"), (parent, None)]


def test_each_framework_uses_its_own_encoder(db: psycopg.Connection) -> None:
    priced = ("order", 1, "Placed", {"price": Decimal("1.10")})
    with transaction.atomic():
        walpost.django.emit(*priced)
    engine = sqlalchemy.create_engine(url_for("psycopg"), json_serializer=partial(json.dumps, default=float))
    with engine.begin() as connection:
        walpost.sqlalchemy.emit(connection, *priced)
    set_json_dumps(partial(json.dumps, default=int), db)
    with db.transaction():
        walpost.psycopg.emit(db, *priced)
    assert column(db, "select payload -> 'price' from outbox_events order by seq") == ["1.10", 1.1, 1]


class Base(DeclarativeBase):
    pass


class Effect(Base):
    __tablename__ = "effect"

    id: Mapped[str] = mapped_column(primary_key=True)


def test_sqlalchemy_flushes_first(db: psycopg.Connection) -> None:
    db.execute("alter table outbox_events add foreign key (aggregate_id) references effect")
    session = scoped_session(sessionmaker(sqlalchemy.create_engine(url_for("psycopg")), autoflush=False))
    session.add(Effect(id="1"))
    walpost.sqlalchemy.emit(session, *PLACED)
    session.commit()
    assert column(db, "select aggregate_id from outbox_events") == ["1"]


@pytest.mark.parametrize("driver", ["psycopg", "psycopg2"])
def test_sqlalchemy_refuses_autocommit(db: psycopg.Connection, driver: str) -> None:
    engine = sqlalchemy.create_engine(url_for(driver), isolation_level="AUTOCOMMIT")
    with pytest.raises(NoTransactionError), Session(engine) as session, session.begin():
        walpost.sqlalchemy.emit(session, *PLACED)


@pytest.mark.parametrize(
    ("steps", "warnings"),
    [
        ("commit emit", 1),
        ("commit emit savepoint undo", 1),
        ("commit savepoint emit release", 1),
        ("commit emit commit", 0),
        ("commit emit rollback", 0),
        ("commit savepoint savepoint emit release undo", 0),
        ("savepoint release emit", 0),
        ("bind commit emit", 0),
    ],
)
def test_sqlalchemy_warns_of_an_event_that_is_lost_after_a_commit(
    db: psycopg.Connection, caplog: pytest.LogCaptureFixture, steps: str, warnings: int
) -> None:
    engine = sqlalchemy.create_engine(url_for("psycopg"), poolclass=sqlalchemy.NullPool)
    with engine.connect() as connection, Session(connection if "bind" in steps else engine) as session:
        actions = {
            "commit": session.commit,
            "rollback": session.rollback,
            "emit": lambda: (session.get(Effect, "1"), walpost.sqlalchemy.emit(session, *PLACED)),
            "savepoint": session.begin_nested,
            "release": lambda: session.get_nested_transaction().commit(),
            "undo": lambda: session.get_nested_transaction().rollback(),
        }
        for step in steps.removeprefix("bind").split():
            actions[step]()
    assert [record.levelname for record in caplog.records] == ["WARNING"] * warnings


@pytest.mark.parametrize("sign", ["statement", "flush"])
def test_sqlalchemy_emits_where_the_session_writes(db: psycopg.Connection, sign: str) -> None:
    primary, replica = (sqlalchemy.create_engine(url_for("psycopg"), poolclass=sqlalchemy.NullPool) for _ in range(2))

    class Routing(Session):
        def get_bind(self, mapper: object = None, clause: object = None) -> sqlalchemy.Engine:
            writes = self._flushing if sign == "flush" else isinstance(clause, sqlalchemy.Update)
            return primary if writes else replica

    db.execute("insert into effect values ('1')")
    with Routing() as session, session.begin():
        if sign == "flush":
            session.add(Effect(id="2"))
        else:
            session.execute(sqlalchemy.update(Effect.__table__).values(id="2"))
        walpost.sqlalchemy.emit(session, *PLACED)
    newest = "select xmin::text from effect order by id desc limit 1"
    assert column(db, "select xmin::text from outbox_events") == column(db, newest)


@pytest.mark.parametrize(
    "hook", ["before_flush", "after_flush", "after_flush_postexec", "before_insert", "after_insert"]
)
def test_sqlalchemy_emits_in_flush_hooks(db: psycopg.Connection, hook: str) -> None:
    def announce(*_: object) -> None:
        walpost.sqlalchemy.emit(session, *PLACED)

    with Session(sqlalchemy.create_engine(url_for("psycopg"))) as session:
        target = session if "flush" in hook else Effect
        sqlalchemy.event.listen(target, hook, announce)
        session.add(Effect(id="1"))
        try:
            session.commit()
        finally:
            sqlalchemy.event.remove(target, hook, announce)
    assert column(db, "select aggregate_id from outbox_events join effect on id = aggregate_id") == ["1"]


@pytest.mark.parametrize("payload_type", ["jsonb", "varchar(8000)"])
def test_debeziums_table(framework: Framework, db: psycopg.Connection, payload_type: str) -> None:
    names = "aggregatetype varchar(255), aggregateid varchar(255), type varchar(255)"
    db.execute(f"create table outboxevent (id uuid primary key, {names}, payload {payload_type})")
    emit = partial(framework.emit, *PLACED, table="outboxevent")
    with trace.use_span(trace.NonRecordingSpan(trace.SpanContext(1, 2, False))), framework.transaction():
        ids = [emit(), emit(schema_version=1, headers={})]
        for option in {"version": 1}, {"schema_version": 2}, {"tenant_id": "acme"}, {"headers": {"a": "b"}}:
            with pytest.raises(ValueError, match="no column"):
                emit(**option)
    with pytest.raises(Exception, match="bytes|bytea"), framework.transaction():
        framework.emit("order", 1, "Placed", b"{}", table="outboxevent")
    events = framework.tester(table="outboxevent").emitted()
    assert [(e.id, e.aggregate_type, e.aggregate_id, e.type, e.payload) for e in events] == [
        (event_id, "order", "1", "Placed", PLACED[3]) for event_id in ids
    ]


def test_a_writer_imports_no_consumers_library() -> None:
    script = """
import sys, walpost.django, walpost.psycopg, walpost.sqlalchemy
sys.exit(" ".join({"confluent_kafka", "prometheus_client", "pydantic"} & sys.modules.keys()) or None)"""
    subprocess.run([sys.executable, "-c", script], check=True)


def test_django_needs_the_transaction_on_the_outboxs_database(db: psycopg.Connection) -> None:
    with pytest.raises(NoTransactionError, match="using='other'"), transaction.atomic():
        walpost.django.emit(*PLACED, using="other")
    with pytest.raises(NoTransactionError), transaction.atomic():
        transaction.on_commit(lambda: walpost.django.emit(*PLACED))


def test_django_rolls_back_after_a_caught_failure(db: psycopg.Connection) -> None:
    with transaction.atomic():
        walpost.django.emit(*PLACED, version=1)
        with suppress(IntegrityError):
            walpost.django.emit(*PLACED, version=1)
        assert transaction.get_rollback()


def test_aemit_with_django(db: psycopg.Connection) -> None:
    async def place() -> None:
        await walpost.django.aemit(*PLACED)

    with pytest.raises(NoTransactionError):
        async_to_sync(place)()
    with transaction.atomic():
        async_to_sync(place)()
    assert column(db, "select payload from outbox_events") == [PLACED[3]]


def test_aemit_with_psycopg(db: psycopg.Connection) -> None:
    async def place() -> None:
        async with await psycopg.AsyncConnection.connect(URL) as connection:
            with pytest.raises(NoTransactionError):
                await walpost.psycopg.aemit(connection, *PLACED)
            async with connection.transaction():
                await walpost.psycopg.aemit(connection, *PLACED, table="public.outbox_events")

    asyncio.run(place())
    assert column(db, "select payload from outbox_events") == [PLACED[3]]


@pytest.mark.parametrize("driver", ["psycopg", "asyncpg"])
def test_aemit_with_sqlalchemy(db: psycopg.Connection, driver: str) -> None:
    async def place() -> None:
        engine = create_async_engine(url_for(driver).set(query={}), poolclass=sqlalchemy.NullPool)
        async with AsyncSession(engine.execution_options(isolation_level="AUTOCOMMIT")) as session, session.begin():
            with pytest.raises(NoTransactionError):
                await walpost.sqlalchemy.aemit(session, *PLACED)
        async with AsyncSession(engine) as session, session.begin():
            await walpost.sqlalchemy.aemit(session, *PLACED, version=1, headers={"a": "b"})

    asyncio.run(place())
    assert db.execute("select payload, headers from outbox_events").fetchall() == [(PLACED[3], {"a": "b"})]
